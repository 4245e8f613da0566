"""The state that all workers and consumers of a process share, because a crash or a thread affects them all."""

from collections.abc import Callable, Hashable
from contextvars import Context
from math import inf
from typing import Final, Literal

import trio

from lifecycle._util._environment import PerProcess
from lifecycle._util._struct import Struct

RUNS_ISOLATED: Final = "Starting %s in isolation, because it was in flight in at least two crashes."
AWAITS_ISOLATION: Final = (
    "Postponing %s, which was in flight in at least two crashes, until the other such job in this process has ended."
)

MAX_REMEMBERED: Final = 10_000
_POLL_INTERVAL: Final = 0.1  # seconds; an abandoned thread has no task that could report its end


class Attempt(Struct, eq=False):
    """One call of a handler. Once it is "done", `error` is its exception, or None after a success.

    One that was cancelled is "idle" again.
    """

    state: Literal["idle", "running", "done"] = "idle"
    error: BaseException | None = None
    variables: Context | None = None
    """The handler's context variables when it raised `error`."""
    message_type: str = ""
    """The class of the handler's argument, if the worker has decoded it."""
    began: float = 0.0
    duration: float = 0.0
    thread: int = 0
    """The identifier of the thread that runs it, or 0 once it uses the event loop."""
    is_overdue: bool = False
    """Whether its thread has run past the timeout or was cancelled."""
    is_on_loop: bool = False
    """Whether its task awaits the handler, so that a cancellation reaches that."""
    result: bytes = b""
    """The serialized return value, if the job has `keep_result` or `is_awaited` is true."""
    stack: Callable[[], tuple[str, ...]] | None = None
    """Returns the handler's stack, if that is neither in its task nor in its thread."""
    number: int = 0
    """Its number in the `Outage` of a worker with `pause_on`."""
    snooze: float | None = None
    """If `pause_on` excuses `error`, the seconds for which the job returns to its queue without using an attempt."""
    # The rest is for the jobs of an app. Times are those of `time.monotonic`, like that of a signal.
    is_awaited: bool = False
    """Whether an entity gets the `JobEnded` of its job."""
    started_at: float = inf
    failed_at: float = inf
    signalled_at: float = -inf
    """When a stop signal is known to have reached its child process or one of its programs."""
    note: str = ""
    """What operators see while its job waits for other code."""
    is_shown: bool = False
    """Whether the hooks have seen its failure."""
    is_announced: bool = False
    """Whether its failure has been announced as final."""
    is_listed: bool | None = None
    """Whether `pause_on` lists `error`, if that does not follow from its class, as with a copy from a child process."""


class ProcessJobs:
    """The isolation slot, and the attempts whose result their queue has not received.

    A job that was in flight in two crashes runs only while it holds the slot. If the process dies again, no other such
    job is blamed.
    """

    def __init__(self) -> None:
        self.attempts: dict[Hashable, Attempt] = {}
        self.timeouts: dict[Attempt, tuple[trio.CancelScope, float]] = {}
        """The scope of each async attempt that has a timeout, and the latest that its deadline may become."""
        self._is_isolating: bool = False
        self._waiters: dict[Callable[[], None], None] = {}

    def acquire_isolation(self, on_free: Callable[[], None] | None = None) -> bool:
        """Take the slot. If it is in use, return False, and call `on_free` once when it is released."""
        if not self._is_isolating:
            self._is_isolating = True
            return True
        if on_free is not None:
            self._waiters[on_free] = None
        return False

    def release_isolation(self) -> None:
        """Free the slot."""
        self._is_isolating = False
        waiters, self._waiters = self._waiters, {}
        for on_free in waiters:
            on_free()

    def stop_waiting(self, on_free: Callable[[], None]) -> None:
        """Withdraw a callback of `acquire_isolation`."""
        self._waiters.pop(on_free, None)

    def extend_timeouts(self, blocker: Attempt, seconds: float) -> None:
        """Give the other attempts back the time for which one has blocked the event loop."""
        for attempt, (scope, latest) in self.timeouts.items():
            if attempt is not blocker:
                scope.deadline = min(scope.deadline + seconds, latest)

    def remember(self, key: Hashable, attempt: Attempt) -> None:
        """Keep an attempt, so that its job does not run again if it is redelivered to this process."""
        self.attempts[key] = attempt
        if len(self.attempts) > MAX_REMEMBERED:
            del self.attempts[next(iter(self.attempts))]

    async def earlier_result(self, key: Hashable) -> Attempt | None:
        """Wait for a remembered attempt at a job, and return it. Return None if the job has to run."""
        while (attempt := self.attempts.get(key)) is not None and attempt.state != "idle":
            while attempt.state == "running":  # noqa: ASYNC110
                await trio.sleep(_POLL_INTERVAL)
            if attempt.state == "done":
                return attempt
        return None


_JOBS: Final = trio.lowlevel.RunVar[PerProcess[ProcessJobs] | None]("tenure_process_jobs", default=None)


def process_jobs() -> ProcessJobs:
    """Return the state of this Trio run, or of the current process in a simulation."""
    if (variable := _JOBS.get()) is None:
        _JOBS.set(variable := PerProcess[ProcessJobs]())
    if (jobs := variable.get()) is None:
        variable.set(jobs := ProcessJobs())
    return jobs
