"""What blocking lanes refuse, and why."""

from __future__ import annotations

from lifecycle._errors import ContractViolation, OperationalError


class LaneSettingsInvalid(ContractViolation):
    """Lanes were described in a way that cannot work. `mistakes` has one sentence for each rule that was broken."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid lane settings: " + "; ".join(self.mistakes)


class LaneMisused(ContractViolation):
    """A lane was used in a way that can never work. `lane` is its name, `problem` says what and what to do."""

    def __init__(self, lane: str, problem: str) -> None:
        super().__init__(lane, problem)
        self.lane = lane
        self.problem = problem

    def __str__(self) -> str:
        return f"Invalid use of lane {self.lane!r}: {self.problem}"


class LaneManaged(ContractViolation):
    """A lane that a whole runtime shares was to be closed through one scope's handle. `lane` is its name."""

    def __init__(self, lane: str) -> None:
        super().__init__(lane)
        self.lane = lane

    def __str__(self) -> str:
        return (
            f"Cannot close lane {self.lane!r}: it is shared by the whole runtime. Close your own task group, or use "
            "an isolated lane."
        )


class LongRunningRefused(ContractViolation):
    """A call that says of itself that it runs long was given to a lane. Nothing of it ran."""

    def __init__(self, lane: str, call: str) -> None:
        super().__init__(lane, call)
        self.lane = lane
        self.call = call

    def __str__(self) -> str:
        return (
            f"Lane {self.lane!r} rejected the long-running call {self.call!r}, which would hold a slot indefinitely. "
            "Use lanes.start_thread(), or split the work into short calls."
        )


class LaneRefusal(OperationalError):
    """Root of what a lane answers when it does not give a result. `lane` is its name, `call` the name of the call."""

    def __init__(self, lane: str, call: str, *more: object) -> None:
        super().__init__(lane, call, *more)
        self.lane = lane
        self.call = call


class LaneFull(LaneRefusal):
    """The queue of a lane had no room, `depth` is its limit. The closure never runs."""

    def __init__(self, lane: str, call: str, depth: int) -> None:
        super().__init__(lane, call, depth)
        self.depth = depth

    def __str__(self) -> str:
        return f"Lane {self.lane!r} rejected {self.call!r}: its queue is full (max_queue={self.depth}). Shed load."


class LaneClosed(LaneRefusal):
    """The scope that the call was made in has closed, `scope` is its path. The closure never runs."""

    def __init__(self, lane: str, call: str, scope: str) -> None:
        super().__init__(lane, call, scope)
        self.scope = scope

    def __str__(self) -> str:
        return (
            f"Lane {self.lane!r} did not run {self.call!r}: {self.scope!r} has stopped. To make calls during "
            "shutdown, take a drain lease beforehand."
        )


class LaneCallCancelled(LaneRefusal):
    """A call from another thread or program was in hand when its scope, `scope`, was cancelled. Its outcome is unknown:
    the closure may not have started, and runs on if it has."""

    def __init__(self, lane: str, call: str, scope: str) -> None:
        super().__init__(lane, call, scope)
        self.scope = scope

    def __str__(self) -> str:
        return (
            f"Call {self.call!r} in lane {self.lane!r} was in flight when task group {self.scope!r} was cancelled. "
            "Its outcome is unknown."
        )


class LanesGone(LaneRefusal):
    """The Trio program that the lane belongs to has ended, or has not begun. The closure never runs."""

    def __str__(self) -> str:
        return f"Lane {self.lane!r} did not run {self.call!r}: the Trio event loop that owns it is not running"


class LaneTimedOut(LaneRefusal):
    """Root of the two time-outs, whose meaning differs. `waited` are the seconds since the call was made;
    `by_deadline` tells whether an absolute deadline ended it, and no time-out of the lane or the call."""

    def __init__(self, lane: str, call: str, waited: float, by_deadline: bool, *more: object) -> None:
        super().__init__(lane, call, waited, by_deadline, *more)
        self.waited = waited
        self.by_deadline = by_deadline

    @property
    def _by(self) -> str:
        return "its deadline passed" if self.by_deadline else "its timeout expired"


class LaneQueueTimedOut(LaneTimedOut):
    """A call got no slot in time, or its deadline had come before it could start. The closure never runs."""

    def __str__(self) -> str:
        return (
            f"Lane {self.lane!r} did not run {self.call!r}: {self._by} after waiting {self.waited:.3f} s for a slot. "
            "Shed load, or check lane.snapshot() for stuck calls."
        )


class LaneTaskTimedOut(LaneTimedOut):
    """A closure that had started did not return in time. Its outcome is unknown; `still_running` tells whether it was
    running still when this was raised: then it holds its slot until it has returned."""

    def __init__(self, lane: str, call: str, waited: float, by_deadline: bool, still_running: bool = True) -> None:
        super().__init__(lane, call, waited, by_deadline, still_running)
        self.still_running = still_running

    def __str__(self) -> str:
        return (
            f"Call {self.call!r} in lane {self.lane!r} was still running when {self._by} after {self.waited:.3f} s. "
            "Its outcome is unknown, and it holds its slot until it finishes."
        )


class LeaseExhausted(LaneRefusal):
    """A drain lease has been used up, `allowance` is how many calls it was for. The closure never runs."""

    def __init__(self, lane: str, call: str, allowance: int) -> None:
        super().__init__(lane, call, allowance)
        self.allowance = allowance

    def __str__(self) -> str:
        return (
            f"Lane {self.lane!r} did not run {self.call!r}: the drain lease is used up (allowance={self.allowance}). "
            "Request a larger allowance."
        )


class LeaseExpired(LaneRefusal):
    """A drain lease was taken or used when its deadline had come. The closure never runs."""

    def __str__(self) -> str:
        return f"Lane {self.lane!r} did not run {self.call!r}: the drain lease is past its deadline"


class WorkNotPortable(ContractViolation):
    """A function or its arguments cannot be sent to another process. `lane` is the process lane, `problem` says why."""

    def __init__(self, lane: str, problem: str) -> None:
        super().__init__(lane, problem)
        self.lane = lane
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"Process lane {self.lane!r} cannot serialize this call: {self.problem}. Use a module-level function and "
            "picklable arguments."
        )


class WorkerDied(LaneRefusal):
    """The process of a call ended before it answered: the outcome is unknown. `status` is its exit status, negative for
    the number of a signal."""

    def __init__(self, lane: str, call: str, status: int | None) -> None:
        super().__init__(lane, call, status)
        self.status = status

    def __str__(self) -> str:
        return (
            f"The worker process of lane {self.lane!r} exited with status {self.status} during {self.call!r}. The "
            "outcome is unknown; the worker will be replaced."
        )


class AnswerTooLarge(LaneRefusal):
    """A call was done, and its result was not taken since it has more bytes than `limit`. The process was ended."""

    def __init__(self, lane: str, call: str, size: int, limit: int) -> None:
        super().__init__(lane, call, size, limit)
        self.size = size
        self.limit = limit

    def __str__(self) -> str:
        return (
            f"The result of {self.call!r} in process lane {self.lane!r} is {self.size} bytes, over the limit of "
            f"{self.limit}. Return less data or increase max_bytes."
        )


class WorkFailed(LaneRefusal):
    """A function in another process failed in a way that cannot be sent: `kind` is the type of what it raised, `text`
    the traceback there."""

    def __init__(self, lane: str, call: str, kind: str, text: str) -> None:
        super().__init__(lane, call, kind, text)
        self.kind = kind
        self.text = text

    def __str__(self) -> str:
        return (
            f"Call {self.call!r} in process lane {self.lane!r} raised {self.kind}, which cannot be re-raised in this "
            "process. See .text for the traceback."
        )


class DedicatedThreadsExhausted(OperationalError):
    """A runtime has as many dedicated threads as it may. `thread` is the name of the one that was not started."""

    def __init__(self, thread: str, limit: int) -> None:
        super().__init__(thread, limit)
        self.thread = thread
        self.limit = limit

    def __str__(self) -> str:
        return (
            f"Cannot start thread {self.thread!r}: the limit is {self.limit} dedicated threads. Stop one or increase "
            "LaneSettings.dedicated_threads."
        )
