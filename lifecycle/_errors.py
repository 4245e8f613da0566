"""Base exception classes, and the errors of the runtime, task groups, services, schedules and memory limits.

A `ContractViolation` is a programming error. An `OperationalError` is a condition that a correct program can encounter.
No class is both. Validation messages name fields and rules but omit string values, which could be secrets.
"""

from lifecycle._util._error_classes import export_errors

MEMORY_VARIABLE = "TENURE_PROCESS_MEMORY_LIMIT_BYTES"
"""The environment variable that overrides the memory limit, in bytes."""


class LifecycleError(Exception):
    """Base class for all errors raised by this package."""


class ContractViolation(LifecycleError):
    """A programming error: the caller misused the API, and retrying cannot succeed."""


class OperationalError(LifecycleError):
    """A run-time condition, such as overload or shutdown, prevented the call from succeeding."""


class InvalidArgument(ContractViolation, ValueError):
    """An argument is invalid, and nothing was changed."""


# The runtime and task groups


class ConfigInvalid(InvalidArgument):
    """Settings are invalid. `mistakes` lists every problem, each naming its field, and `what` names the settings."""

    def __init__(self, mistakes: tuple[str, ...], what: str = "configuration") -> None:
        super().__init__(mistakes, what)
        self.mistakes = mistakes
        self.what = what

    def __str__(self) -> str:
        return f"Invalid {self.what}: " + "; ".join(self.mistakes)


class AlreadyInTrio(ContractViolation):
    """`Runtime.run` was called from a thread that is already running Trio."""

    def __str__(self) -> str:
        return "Cannot call Runtime.run() while Trio is running in this thread. Use open_runtime() instead."


def signals_unavailable(runtime: str) -> ContractViolation:
    return ContractViolation(
        f"Runtime {runtime!r} cannot handle signals outside the main thread. Run it in the main thread, or use "
        "RuntimeConfig(signals=False) and call request_shutdown()."
    )


class GroupClosed(OperationalError):
    """A task group no longer accepts tasks. `group` is its path and `state` its state."""

    def __init__(self, group: str, state: str) -> None:
        super().__init__(group, state)
        self.group = group
        self.state = state

    def __str__(self) -> str:
        return f"Task group {self.group!r} is {self.state} and accepts no new tasks: its owner is shutting down"


class GroupPoisoned(OperationalError):
    """A task group no longer accepts tasks because one of its tasks raised the exception `cause`."""

    def __init__(self, group: str, cause: BaseException | None) -> None:
        super().__init__(group, cause)
        self.group = group
        self.cause = cause

    def __str__(self) -> str:
        kind = "an unhandled failure" if self.cause is None else f"an unhandled {type(self.cause).__name__}"
        return (
            f"Task group {self.group!r} was poisoned by {kind} in one of its tasks and accepts no new tasks. See "
            ".cause."
        )


class TaskDidNotComplete(OperationalError):
    """A joined task was cancelled before it returned. `task` is its path and `outcome` its outcome."""

    def __init__(self, task: str, outcome: str) -> None:
        super().__init__(task, outcome)
        self.task = task
        self.outcome = outcome

    def __str__(self) -> str:
        return f"Task {self.task!r} was {self.outcome} before it returned a result. Its work may be incomplete."


def operation_closed(kind: str, why: str) -> OperationalError:
    return OperationalError(f"The operation ({kind}) is {why} and accepts no new tasks. Create a new Operation.")


class FormatTooNew(OperationalError):
    """Stored data was written by a newer version; nothing was changed. `found` and `supported` are format numbers."""

    def __init__(self, what: str, found: int, supported: int) -> None:
        super().__init__(what, found, supported)
        self.what = what
        self.found = found
        self.supported = supported

    def __str__(self) -> str:
        return (
            f"The {self.what} has format {self.found}, but this version of Tenure reads up to {self.supported}. "
            "Upgrade to the version that wrote it, or a later one."
        )


class ReportMalformed(OperationalError, ValueError):
    """The input to `ShutdownReport.from_json` is not a valid report. `problem` gives the details."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem

    def __str__(self) -> str:
        return f"Invalid shutdown report: {self.problem}"


# Services and critical tasks


class TransitionRefused(OperationalError):
    """The method `call` is not allowed in the service's current `state`, and changed nothing.

    A correct program can get this error when it races with a shutdown.
    """

    def __init__(self, state: str, call: str) -> None:
        super().__init__(state, call)
        self.state = state
        self.call = call

    def __str__(self) -> str:
        what = f"{self.call}() was refused: the service is {self.state}"
        if self.state == "starting":
            return f"{what}; call mark_ready() first"
        return f"{what}, which is irreversible"


def monitor_misplaced(group: str) -> ContractViolation:
    return ContractViolation(
        f"A monitor cannot share group {group!r} with its critical tasks, because their failure poisons the group. Use "
        "another group, such as context.component('monitor').group."
    )


# Schedules


class InvalidSchedule(InvalidArgument):
    """A schedule setting is invalid, and nothing was changed.

    `what` is the object, such as `FixedRate`, and `mistake` names the field and rule.
    """

    def __init__(self, what: str, mistake: str) -> None:
        super().__init__(what, mistake)
        self.what = what
        self.mistake = mistake

    def __str__(self) -> str:
        return f"Invalid {self.what}: {self.mistake}"


def schedule_in_use(schedule: str) -> ContractViolation:
    return ContractViolation(f"Schedule {schedule!r} is already running. Create another Schedule to run the job twice.")


class ScheduleNotRunning(OperationalError):
    """`run_now` was called on a schedule that is idle or stopping. `schedule` is its name."""

    def __init__(self, schedule: str, state: str) -> None:
        super().__init__(schedule, state)
        self.schedule = schedule
        self.state = state

    def __str__(self) -> str:
        return (
            f"Schedule {self.schedule!r} is {self.state} and cannot start a run. Start it with run() or "
            "Schedules.add()."
        )


# Memory limits


class MemoryVariableInvalid(OperationalError, ValueError):
    """The environment variable `variable` is not a positive size."""

    def __init__(self, variable: str, problem: str = "expected a positive number of bytes") -> None:
        super().__init__(variable)
        self.variable = variable
        self._problem = problem

    def __str__(self) -> str:
        return (
            f"Environment variable {self.variable} is invalid: {self._problem}. Unset it to "
            "detect the limit automatically."
        )


def memory_undetected(path: str | None, problem: str) -> OperationalError:
    return OperationalError(
        f"Cannot detect the memory limit: {path or 'the machine'} {problem}. Set {MEMORY_VARIABLE} or "
        "RuntimeConfig(memory_limit=...)."
    )


# Metrics


class MetricsUnavailable(OperationalError):
    """Metrics require `prometheus-client`, which is not installed."""

    def __str__(self) -> str:
        return "Metrics require prometheus-client. Install it with: pip install prometheus-client"


export_errors("lifecycle")
