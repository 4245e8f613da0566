"""Worker pools: identical supervised actors behind a router."""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING, Generic, TypeVar, final

from ._group import Group

if TYPE_CHECKING:
    from actors._core._message import Asked, Exit
    from actors._core._ref import Ref
    from actors._supervision._handle import Supervision

    from ._group import Router

M = TypeVar("M")
R = TypeVar("R")


@final
class Pool(Generic[M]):
    """A worker pool, created by `System.pool`. Use it like a ref; the router picks a member for each message."""

    def __init__(self, name: str, supervision: Supervision, members: tuple[Ref[M], ...]) -> None:
        self.supervision = supervision
        """The supervisor of the members."""
        self.group: Group[M] = Group(name)
        """The group of live members."""
        for ref in members:
            self.group.join(ref)
        self.router: Router[M] = self.group.least_loaded()
        """The router, least-loaded by default. To change it, assign another, such as `pool.group.round_robin()`."""

    def __repr__(self) -> str:
        return f"<Pool {self.group.name}, {len(self.group.members)} members>"

    @property
    def members(self) -> tuple[Ref[M], ...]:
        """The live members, in start order."""
        return self.group.members

    def tell(self, msg: M, /) -> None:
        """See `Ref.tell`."""
        self.router.tell(msg)

    async def send(self, msg: M, /) -> None:
        """See `Ref.send`."""
        await self.router.send(msg)

    async def ask(self, msg: Asked[M, R], /, *, timeout: float | timedelta | None = None) -> R:  # noqa: ASYNC109
        """See `Ref.ask`."""
        return await self.router.ask(msg, timeout=timeout)

    def broadcast(self, msg: M, /) -> int:
        """See `Group.broadcast`."""
        return self.group.broadcast(msg)

    async def stop(self) -> Exit:
        """Stop the members, then their supervisor. See `Ref.stop`."""
        return await self.supervision.stop()
