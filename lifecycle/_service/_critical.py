"""Critical tasks, their failure records and their monitors."""

from collections.abc import Awaitable, Callable
from typing import Literal, final

import attrs
import trio

from lifecycle._errors import monitor_misplaced
from lifecycle._tasks._task import StopMode, TaskHandle, TaskKind, WatchedTask
from lifecycle._util._callables import name_of, resolved
from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger, place
lazy from lifecycle._report._outcomes import Outcome
lazy from lifecycle._tasks._group import TaskGroup

CriticalKind = Literal["panicked", "exited_unexpectedly", "unrecoverable"]
"""The kind of failure: an unhandled exception, a service that returned early, or a manually recorded failure."""


_log = get_logger("tenure.lifecycle")


@attrs.frozen
class CriticalFailure:
    """A record of a critical task's failure."""

    task: str
    """The path of the task."""
    kind: CriticalKind
    exception: Exception | None
    """The task's exception, or None if it returned early."""
    at: float
    """The time of the failure, on Trio's clock."""
    sequence: int
    """The sequence number of the failure, starting at 1."""
    occurrences: int = 1
    """The number of failures merged into this record, including the first."""


@final
class CriticalFailures:
    """A failure tracker for critical tasks. It retains the first unhandled failure and counts later ones.

    A failure is recorded before the task's waiters wake.
    """

    __slots__ = ("_arrived", "_monitors", "_pending", "_sequence", "_watched")

    def __init__(self) -> None:
        self._pending: CriticalFailure | None = None
        self._sequence = 0
        self._arrived: trio.Event | None = None
        self._watched: dict[TaskGroup, int] = {}
        self._monitors: dict[TaskGroup, int] = {}

    def __repr__(self) -> str:
        return f"<CriticalFailures {self._sequence} recorded, {self.occurrences} pending>"

    @property
    def pending(self) -> CriticalFailure | None:
        """The first failure since the last `take`, or None."""
        return self._pending

    @property
    def occurrences(self) -> int:
        """The number of failures since the last `take`."""
        return 0 if self._pending is None else self._pending.occurrences

    @property
    def sequence(self) -> int:
        """The total number of recorded failures."""
        return self._sequence

    def record(self, task: str, kind: CriticalKind = "unrecoverable", exception: Exception | None = None) -> None:
        """Record a failure of the task at path `task`. Never blocks or raises."""
        self._sequence += 1
        failure = CriticalFailure(task, kind, exception, trio.current_time(), self._sequence)
        report_caught(exception, task)
        _log.error("critical task %s: %s", task, kind, exc_info=exception, extra=place(task))
        if self._pending is None:
            self._pending = failure
        else:
            self._pending = attrs.evolve(self._pending, occurrences=self._pending.occurrences + 1)
        if self._arrived is not None:
            self._arrived.set()
            self._arrived = None

    def take(self) -> CriticalFailure | None:
        """Remove and return the pending failure, or None. The caller is responsible for handling it."""
        failure, self._pending = self._pending, None
        return failure

    async def wait(self) -> CriticalFailure:
        """Wait until a failure is pending, and return it without taking it. A checkpoint."""
        await trio.lowlevel.checkpoint()
        while self._pending is None:
            if self._arrived is None:
                self._arrived = trio.Event()
            await self._arrived.wait()
        return self._pending

    # -- the tasks and their monitors, which never share a group

    def watch[*Ts, T](
        self,
        group: TaskGroup,
        name: str,
        kind: TaskKind,
        fn: Callable[[*Ts], Awaitable[T]],
        args: tuple[*Ts],
        service: bool,
    ) -> TaskHandle[T]:
        """Start a critical task; see `spawn_critical`."""

        def settle(task: TaskHandle[T], outcome: Outcome) -> Outcome:
            _decrement(self._watched, group)
            if outcome == "panicked":
                self.record(task.path, "panicked", task.exception)
            elif service and outcome == "completed":
                self.record(task.path, "exited_unexpectedly")
                return "failed"
            return outcome

        if group in self._monitors:
            raise monitor_misplaced(group.path)
        handle = group.launch(WatchedTask(name, group, kind, settle), fn, *args)
        self._watched[group] = self._watched.get(group, 0) + 1
        return handle

    def monitor(self, group: TaskGroup, name: str, callback: Callable[[CriticalFailure], object]) -> TaskHandle[None]:
        """Start a monitor; see `spawn_monitor`."""

        async def run() -> None:
            while True:
                await self.wait()
                if group.stop_requested:
                    return  # leave the failure pending
                failure = self.take()
                if failure is not None:
                    await resolved(callback(failure))

        def settle(_: TaskHandle[None], outcome: Outcome) -> Outcome:
            _decrement(self._monitors, group)
            return outcome

        if group in self._watched:
            raise monitor_misplaced(group.path)
        handle = group.launch(_Monitor(name, group, settle), run)
        self._monitors[group] = self._monitors.get(group, 0) + 1
        return handle


@final
class _Monitor(WatchedTask[None]):
    """A monitor task, cancelled when its group stops.

    No failure is lost, because there is no checkpoint between taking one and handling it.
    """

    __slots__ = ()

    def __init__(self, name: str, group: TaskGroup, settle: Callable[[TaskHandle[None], Outcome], Outcome]) -> None:
        super().__init__(name, group, "service", settle)
        if group.stop_requested:
            self._scope.cancel()  # spawned after group.cancel()

    def request_stop(self, mode: StopMode) -> None:
        self._scope.cancel()


def _decrement(counts: dict[TaskGroup, int], group: TaskGroup) -> None:
    counts[group] -= 1
    if not counts[group]:
        del counts[group]


def spawn_critical[*Ts, T](
    group: TaskGroup,
    failures: CriticalFailures,
    fn: Callable[[*Ts], Awaitable[T]],
    /,
    *args: *Ts,
    name: str | None = None,
    kind: TaskKind = "worker",
) -> TaskHandle[T]:
    """Start a task whose unhandled exception is recorded in `failures`. Returning or being cancelled is not a failure.

    Raises `ContractViolation` if `group` has a monitor, and `GroupClosed` or `GroupPoisoned` if it is closed.
    """
    return failures.watch(group, name or name_of(fn), kind, fn, args, service=False)


def spawn_critical_service[*Ts, T](
    group: TaskGroup,
    failures: CriticalFailures,
    fn: Callable[[*Ts], Awaitable[T]],
    /,
    *args: *Ts,
    name: str | None = None,
) -> TaskHandle[T]:
    """Start a service task that must run until its group stops.

    An exception or an early return is recorded in `failures`, and an early return counts as `failed` in the group's
    outcomes. Raises the same errors as `spawn_critical`.
    """
    return failures.watch(group, name or name_of(fn), "service", fn, args, service=True)


def spawn_monitor(
    group: TaskGroup,
    failures: CriticalFailures,
    callback: Callable[[CriticalFailure], object],
    *,
    name: str = "critical-monitor",
) -> TaskHandle[None]:
    """Start a task that takes each pending failure and calls `callback(failure)`. Each goes to only one monitor.

    Use a monitor to choose the response to the failure of an essential task. Start that task with `spawn_critical` and
    the same `CriticalFailures`, and pass `service.recovery(policy)` as the callback, where the policy is
    "revoke_readiness", "fail" or "fail_and_shutdown". Also set `on_poison="degrade"` in the `RuntimeConfig`, or the
    failure shuts down the runtime before the monitor runs.

    Raises `ContractViolation` if `group` contains the critical tasks, because their failure would poison it. The
    monitor exits when its group stops, leaving any failure pending. `callback` may be async. An exception from it
    poisons the monitor's group.
    """
    return failures.monitor(group, name, callback)
