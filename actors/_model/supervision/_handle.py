"""The application's handle to a running supervisor."""

from collections.abc import Awaitable, Callable
from typing import Any, Concatenate, final

import trio

from actors._errors import CATCH_STOPPED, ActorStopped, ActorTypeMismatch, NoSuchActor
from actors._model.core._actor import ActorFor
from actors._model.core._current import current_cell
from actors._model.core._namespace import children_of
from actors._model.core._ref import AnyRef, Ref, checked_cell_of
from actors._model.core._sigterm import withhold
from actors._model.stopping._ranks import StopRank
from lifecycle._util._callables import name_of
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._inbox import Inbox
lazy from actors._model.core._message import Exit

from ._supervisor import Supervisor
lazy from ._child import AnyChild, Child

LATE_START = (
    "The system is shutting down, so it starts no more children. If a signal may end this program during its startup,"
    " use actors.run(..., service=True), pass the children to supervise(), or catch ActorStopped."
)

type ActorType[M] = type[ActorFor[M]] | Callable[Concatenate[Inbox[M], ...], Awaitable[None]]


@final
class Supervision:
    """A handle to a supervisor and its children, returned by `supervise`.

    For a nested supervisor, create one from its ref: `Supervision(system.find("/db", Supervisor))`. That raises
    `ActorTypeMismatch` for the ref of another actor.
    """

    def __init__(self, supervisor: AnyRef, /) -> None:
        self._cell = checked_cell_of(supervisor, "Supervision()").stop_target
        check_actor_type(self._cell, Supervisor)

    def __repr__(self) -> str:
        return f"<Supervision {self._cell.path}, {len(self.children())} children>"

    @property
    def ref(self) -> AnyRef:
        """The supervisor's ref, for watching or stopping it."""
        return self._cell.ref

    def children(self) -> tuple[AnyRef, ...]:
        """Return the live children in start order, or an empty tuple if the supervisor has terminated."""
        supervisor = self._supervisor
        return () if supervisor is None else tuple(cell.ref for cell, _ in supervisor.children)

    @property
    def has_children_(self) -> bool:
        """Whether `children` would return any. This takes constant time."""
        return self._supervisor is not None and self._supervisor.has_children_

    def recipients_(self) -> tuple[Ref[Any], ...]:
        """Return the actors that a holder of this object can reach, for the order of a shutdown."""
        return (self.ref,)

    def child[M](self, name: str, specimen: ActorType[M], /) -> Ref[M]:
        """Return the child `name`, whose class or function is `specimen`.

        Raises `NoSuchActor` or `ActorTypeMismatch`.
        """
        supervisor = self._supervisor
        for cell, _ in () if supervisor is None else supervisor.children:
            if cell.name == name:
                check_actor_type(cell, specimen)
                return cell.ref
        raise NoSuchActor(children_of(self._cell).path_of(name))

    async def start[M](self, child: Child[M], /) -> Ref[M]:
        """Add a child at the end of the start order, and return its ref when it is ready.

        The temporary children that are added to a `one_for_one` supervisor stop together, before all others.

        Raises `StartFailed`, or `ActorStopped` if the supervisor is stopping or restarting. This is a checkpoint.

        Code outside the actors gets that error as soon as a shutdown begins. It fails an `open_system` block, so that
        an interrupted batch does not look complete. During startup it ends the block normally, like the `SystemStopped`
        of `spawn`. Startup lasts until a child has had a message, and does not include temporary children.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        try:
            if self._cell.mailbox.is_gated and self._cell.system.shutdown_.intake.is_outside(current_cell()):
                raise self._cell.cannot_start_error()
            return await self._running_supervisor().start_child(child)
        except ActorStopped as error:
            if self._cell.system.is_shutting_down_ and error.failure_() is None:
                error.remedy_ = LATE_START
                if child.restart != "temporary" and self._is_starting_up():
                    error.startup_of_ = self._cell.system.name
            await withhold(error)  # noqa: ASYNC120
            raise

    def _is_starting_up(self) -> bool:
        """Return whether no child, and no actor that has terminated, has had a message."""
        cells = self._cell.subtree()[1:]
        has_had_message = any(cell.handled or cell.is_handling or cell.backlog() for cell in cells)
        return not (has_had_message or self._cell.system.handled_by_ended_)

    def start_soon_[M](self, child: Child[M], /) -> Cell:
        """Like `start`, but return immediately. Only for a child whose start cannot fail."""
        return self._running_supervisor().add_child_(child)

    def _running_supervisor(self) -> Supervisor:
        supervisor = self._supervisor
        if supervisor is None or not self._cell.has_instance:
            error = ActorStopped(self._cell.path, self._cell.exit)
            error.remedy_ = CATCH_STOPPED if self._cell.system.is_shutting_down_ else ""
            raise error
        return supervisor

    async def stop(self) -> Exit:
        """Stop the children in reverse start order, except as `start` says, then the supervisor. See `Ref.stop`."""
        return await self._cell.ref.stop()

    def on_child_gone_(self, callback: Callable[[AnyChild], None], /) -> None:
        """Call `callback` whenever a child has terminated. This needs no memory per child, unlike an exit callback."""
        supervisor = self._supervisor
        if supervisor is not None:
            supervisor.on_child_gone_ = callback

    def before_stop_(self, hook: Callable[[], Awaitable[None]], /) -> None:
        """Make the supervisor await `hook()` before it stops or drains its children. A kill skips the hook."""
        supervisor = self._supervisor
        if supervisor is not None:
            supervisor.before_stop_ = hook
            supervisor.outlasts_ = StopRank.CLIENTS

    @property
    def _supervisor(self) -> Supervisor | None:
        target = self._cell.target
        return target if isinstance(target, Supervisor) else None


def check_actor_type(cell: Cell, specimen: object) -> None:
    """Raise `ActorTypeMismatch` unless the actor was spawned from `specimen`."""
    if not cell.body.is_made_from(specimen):
        raise ActorTypeMismatch(
            cell.path, name_of(specimen, qualified=True), name_of(cell.body.factory, qualified=True)
        )
