"""The context managers that a system holds open with `System.enter`.

Invariants:

- Managers exit one at a time, last entered first, after the last actor has terminated and the system's block has ended.
- A manager exits without an exception only if the program has ended normally, and so has every manager inside it.

Design: Nothing exits while an actor runs, so the shutdown's rule for who waits for whom knows nothing of the managers.
Each is held in a task of its own, for the reason given in `_resources`.

Rejected: Holding them in an actor that stops last. The block ends after that actor, so it could not release a lock.
"""

from collections.abc import Callable
from contextvars import ContextVar
from inspect import unwrap
from typing import Any, Final, Literal, final

import trio
from trio.lowlevel import Task, current_task

from actors._errors import SystemStopped
from lifecycle import ContractViolation
from lifecycle._tasks._deadline import scope_until
from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger

from ._current import current_cell
from ._holder import MAX_RESOURCES, Holder, check_manager
lazy from ._system import System
lazy from ._system_core import SystemCore

_HOLDER: Final[ContextVar[_SystemHolder | None]] = ContextVar("tenure_system_holder", default=None)

_ABNORMAL_ENDS: Final = {
    "interrupted": "the program was interrupted",
    "unknown": (
        "its block has not run to its end. A service must end with `await system.wait_stopped()`, or run under"
        " actors.run(..., service=True)"
    ),
}

_log = get_logger("tenure.actors")


def entering_holder() -> _SystemHolder | None:
    """Return the holder whose task this is, while it enters its manager."""
    holder = _HOLDER.get()
    is_entering = holder is not None and holder.task is current_task() and not holder.entry_finished.is_set()
    return holder if is_entering else None


def entering_system(function: Callable[..., object]) -> System | None:
    """In the `asynccontextmanager` called `function`, return the system to whose `enter` it was passed directly.

    A manager that only calls `function` gets None, because it may use the result in its own exit, after the system's
    actors have stopped (`test_a_wrapper_can_use_its_channel_client_in_its_exit`).
    """
    holder = _HOLDER.get()
    if holder is None or holder.entry_finished.is_set():
        return None
    return holder.system.public if holder.generator_code is unwrap(function).__code__ else None


@final
class SystemResources:
    """The managers of one system, in the order in which they were entered."""

    def __init__(self, system: SystemCore) -> None:
        self._system = system
        self.nursery: trio.Nursery | None = None
        """Where the holders run. `open_system` sets it, and it is None again once the managers have begun to exit."""
        self._holders: list[_SystemHolder] = []
        self._ending: Literal["unknown", "normal", "interrupted"] = "unknown"

    @property
    def is_empty(self) -> bool:
        """Whether the system holds no manager."""
        return not self._holders

    @property
    def is_interrupted(self) -> bool:
        """Whether the program is incomplete, however its block ends."""
        return self._ending == "interrupted"

    def note_normal_end(self) -> None:
        """Record that the system's block has run to its end, or that a shutdown has ended that of a service."""
        if self._ending == "unknown":
            self._ending = "normal"

    def note_interruption(self) -> None:
        """Record that the program is incomplete, however its block ends."""
        self._ending = "interrupted"

    async def enter(self, manager: object) -> Any:
        """See `System.enter`."""
        check_manager("system", manager)
        self._check_caller()
        await trio.lowlevel.checkpoint_if_cancelled()
        holder = _SystemHolder(self._system, manager)
        self._open_nursery().start_soon(holder.run, name=holder.name)
        try:
            await holder.entry_finished.wait()
            self._open_nursery()  # The caller can be a task that outlives the system's block.
        except BaseException:
            await holder.cancel(SystemStopped(self._system.name))  # noqa: ASYNC102 (shielded inside)
            if holder.error is not None:  # The caller gets its cancellation instead.
                report_caught(holder.error, holder.name, self._system, excuse="possibly handled")
                text = "System %r was cancelled while entering %s, which raised %r"
                _log.error(text, self._system.name, holder.name, holder.error, exc_info=holder.error)
            raise
        if not holder.is_open:
            raise holder.error or SystemStopped(self._system.name)
        self._holders.append(holder)
        return holder.value

    def _check_caller(self) -> None:
        if (cell := current_cell()) is not None and cell.system is self._system:
            raise ContractViolation(
                f"Actor {cell.path} called system.enter(), which would enter another manager at each restart. Use"
                " context.enter(), or enter it in the main function and pass its value to the actor."
            )
        if len(self._holders) >= MAX_RESOURCES:
            raise ContractViolation(
                f"System {self._system.name!r} already holds {MAX_RESOURCES} context managers. Use `async with` for a"
                " resource that only one piece of work needs."
            )

    def _open_nursery(self) -> trio.Nursery:
        if self.nursery is None:
            raise SystemStopped(self._system.name)
        return self.nursery

    async def exit_all(self, raised: BaseException | None) -> list[Exception]:
        """Exit the managers and return their errors. `raised` is the exception that has left the system's block."""
        self.nursery = None
        if not self._holders:
            return []
        system = self._system

        def is_healthy() -> bool:  # An entered system adds its own report when it exits.
            return (report := system.report) is not None and report.is_healthy()

        def has_failed() -> bool:
            return isinstance(raised, Exception) or not is_healthy()

        if self._ending != "normal" and not has_failed():  # Nothing else may tell the user of a rollback.
            self._warn(f"exits its context managers with SystemStopped, because {_ABNORMAL_ENDS[self._ending]}.")
        errors: list[Exception] = []
        while self._holders:
            holder = self._holders.pop()
            cause: Exception | None = None
            if errors:
                cause = errors[-1]
            elif self._ending != "normal" or not is_healthy():
                cause = raised if isinstance(raised, Exception) else SystemStopped(system.name)
            is_cut_short = await self._exit(holder, cause)
            if (error := holder.error or holder.placeholder) is not None:
                errors.append(error)
            elif is_cut_short and (has_failed() or errors):  # The program's own failure stays its exception.
                self._warn(f"has cancelled the exit of {holder.name} at its shutdown deadline")
            elif is_cut_short:
                errors.append(trio.TooSlowError(f"The shutdown deadline has cancelled the exit of {holder.name}"))
        return errors

    async def _exit(self, holder: _SystemHolder, cause: Exception | None) -> bool:
        """Exit one manager by the shutdown deadline, and return whether that has cancelled it. Shielded."""
        # A system that has stopped no longer follows its runtime, whose deadline a second signal moves.
        own, root = self._system.deadline, self._system.service.runtime.deadline
        with trio.CancelScope(shield=True), scope_until(own, lambda: own.end), scope_until(root, lambda: root.end):
            await holder.exit(cause)
        await holder.cancel()
        return holder.scope.cancelled_caught

    def _warn(self, text: str) -> None:
        _log.warning("System %r %s", self._system.name, text, extra={"system": self._system.name})


@final
class _SystemHolder(Holder):
    """The holder of a system's manager."""

    def __init__(self, system: SystemCore, manager: object) -> None:
        super().__init__(manager)
        self.system = system
        self.task: Task | None = None
        self.generator_code: object = getattr(getattr(manager, "gen", None), "ag_code", None)
        """The code of the function that has made the manager, if that is an `asynccontextmanager`."""

    async def run(self) -> None:
        _HOLDER.set(self)
        self.task = current_task()
        await super().run()

    def _interrupt_owner(self) -> None:
        if self._must_exit.is_set():
            return
        system = self.system
        self.placeholder = RuntimeError(f"Context manager {self.name} of system {system.name!r} cancelled its block")
        system.resources_.note_interruption()
        if not system.group.over:
            system.child_failed([])  # `exit_all` reports the error, which the manager reveals only when it exits.
