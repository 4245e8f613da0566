"""A reusable distributed mutex."""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING

import trio

from leases._errors import MutexReentered
from lifecycle._util._durations import to_optional_whole_seconds

from ._claim import Claim

if TYPE_CHECKING:
    from contextlib import AbstractAsyncContextManager
    from types import TracebackType

    from leases._keepalive._manager import LeaseManager
    from leases._store._protocol import CoordinationStore
    from leases._watch._hub import WatchHub

    from ._held import HeldClaim


class Mutex:
    """A distributed lock that many tasks can share: `async with mutex as guard`.

    Tasks in all processes are served first in, first out, each with its own lease of `ttl` seconds. `guard` is a
    `HeldClaim`. Because the lock can expire, it only protects operations fenced by `guard.compare()` or `guard.token`.
    Losing it cancels the block and raises ClaimLost.

    The mutex is not reentrant: acquiring it twice in one task raises MutexReentered. Deadlocks between tasks are not
    detected.
    """

    def __init__(
        self,
        store: CoordinationStore,
        manager: LeaseManager,
        hub: WatchHub,
        name: str,
        *,
        ttl: int | timedelta | None = None,
    ) -> None:
        ttl = to_optional_whole_seconds(ttl)
        self._claim: Claim = Claim(store, manager, hub, name, ttl=ttl)
        self._blocks: dict[trio.lowlevel.Task, AbstractAsyncContextManager[HeldClaim]] = {}

    def __repr__(self) -> str:
        return f"<Mutex {self.name!r}>"

    @property
    def name(self) -> str:
        """The name of the mutex, and of its claim."""
        return self._claim.name

    async def __aenter__(self) -> HeldClaim:
        task = trio.lowlevel.current_task()
        if task in self._blocks:
            raise MutexReentered(self.name)
        block = self._blocks[task] = self._claim.hold()
        try:
            return await block.__aenter__()
        except BaseException:
            del self._blocks[task]
            raise

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        block = self._blocks.pop(trio.lowlevel.current_task())
        return await block.__aexit__(kind, error, trace)  # noqa: ASYNC102  # The cleanup is shielded.
