"""What `supervise` returns: a handle on the supervisor, and its children by name."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias, TypeVar, final

import trio

from actors._core._actor import Actor
from actors._errors import ActorStopped, NoSuchActor, WrongSpecimen

from ._supervisor import Supervisor

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from typing import Concatenate

    from actors._core._cell import Cell
    from actors._core._message import Exit
    from actors._core._ref import AnyRef, Ref
    from actors._mailbox._inbox import Inbox

    from ._child import Child

M = TypeVar("M")
ActorType: TypeAlias = "type[Actor[M]] | Callable[Concatenate[Inbox[M], ...], Awaitable[None]]"


@final
class Supervision:
    """What `supervise` returns: the supervisor's ref, and its children by name."""

    def __init__(self, cell: Cell, /) -> None:
        self._cell = cell

    def __repr__(self) -> str:
        return f"<Supervision {self._cell.path}, {len(self.children())} children>"

    @property
    def ref(self) -> AnyRef:
        """The supervisor itself: watch it, stop it."""
        return self._cell.ref

    def children(self) -> tuple[AnyRef, ...]:
        """The living children, in start order. None when the supervisor has ended."""
        supervisor = self._supervisor
        return () if supervisor is None else tuple(cell.ref for cell, _ in supervisor.children)

    def child(self, name: str, specimen: ActorType[M], /) -> Ref[M]:
        """The child with this name, made from `specimen`. Raises `NoSuchActor`, `WrongSpecimen`."""
        supervisor = self._supervisor
        for cell, _ in () if supervisor is None else supervisor.children:
            if cell.name == name:
                check_actor_type(cell, specimen)
                return cell.ref
        raise NoSuchActor(self._cell.extras.child_namespace().path_of(name))

    async def start(self, child: Child[M], /) -> Ref[M]:
        """Start one more child, after all others, and return its ref when it is ready.

        Raises `StartFailed`; `ActorStopped` when the supervisor is ending, or is itself being restarted. A checkpoint.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        supervisor = self._supervisor
        if supervisor is None or not self._cell.has_instance:
            raise ActorStopped(self._cell.path, self._cell.exit)
        return await supervisor.start_child(child)

    async def stop(self) -> Exit:
        """End the children in reverse start order, then the supervisor. A checkpoint."""
        return await self._cell.ref.stop()

    def before_stop_(self, hook: Callable[[], Awaitable[None]], /) -> None:
        """Make the supervisor await `hook()` before it stops or drains its children. A kill skips the hook."""
        supervisor = self._supervisor
        if supervisor is not None:
            supervisor.before_stop_ = hook
            supervisor.outlasts_ = 1

    @property
    def _supervisor(self) -> Supervisor | None:
        target = self._cell.target
        return target if isinstance(target, Supervisor) else None


def check_actor_type(cell: Cell, specimen: object) -> None:
    """Raise `WrongSpecimen` unless the actor is made from `specimen`."""
    if not cell.body.is_made_from(specimen):
        raise WrongSpecimen(cell.path, _name_of(specimen), _name_of(cell.body.factory))


def _name_of(body: object) -> str:
    return getattr(body, "__qualname__", None) or type(body).__qualname__
