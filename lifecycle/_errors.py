"""Base exception classes, and the errors of the runtime, task groups, services, schedules and memory limits.

A `ContractViolation` is a programming error. An `OperationalError` is a condition that a correct program can encounter.
No class is both. Validation messages name fields and rules but omit string values, which could be secrets.
"""

from __future__ import annotations

from lifecycle._util._error_classes import error_fields, export_errors

MEMORY_VARIABLE = "TENURE_PROCESS_MEMORY_LIMIT_BYTES"
"""The environment variable that overrides the memory limit, in bytes."""


class LifecycleError(Exception):
    """Base class for all errors raised by this package."""


class ContractViolation(LifecycleError):
    """A programming error: the caller misused the API, and retrying cannot succeed."""


class OperationalError(LifecycleError):
    """A run-time condition, such as overload or shutdown, prevented the call from succeeding."""


# The runtime and task groups


@error_fields
class ConfigInvalid(ContractViolation, ValueError):
    """A configuration is invalid. `mistakes` lists every problem, each naming its field."""

    mistakes: tuple[str, ...]

    def __str__(self) -> str:
        return "Invalid configuration: " + "; ".join(self.mistakes)


class AlreadyInTrio(ContractViolation):
    """`Runtime.run` was called from a thread that is already running Trio."""

    def __str__(self) -> str:
        return "Cannot call Runtime.run() while Trio is running in this thread. Use open_runtime() instead."


@error_fields
class AlreadyRun(ContractViolation):
    """A runtime was run a second time. `runtime` is its name."""

    runtime: str

    def __str__(self) -> str:
        return f"Runtime {self.runtime!r} has already been run. Build a new one from the same plan."


@error_fields
class SignalsUnavailable(ContractViolation):
    """The runtime named `runtime` tried to handle signals outside the main thread."""

    runtime: str

    def __str__(self) -> str:
        return (
            f"Runtime {self.runtime!r} cannot handle signals outside the main thread. Run it in the main thread, or "
            "use RuntimeConfig(signals=False) and call request_shutdown()."
        )


@error_fields
class NameBlank(ContractViolation, ValueError):
    """A component name is blank. `parent` is the path of the parent component."""

    parent: str

    def __str__(self) -> str:
        return f"Cannot create a component under {self.parent!r}: the name must not be blank"


@error_fields
class GroupClosed(OperationalError):
    """A task group no longer accepts tasks. `group` is its path and `state` its state."""

    group: str
    state: str

    def __str__(self) -> str:
        return f"Task group {self.group!r} is {self.state} and accepts no new tasks: its owner is shutting down"


@error_fields
class GroupPoisoned(OperationalError):
    """A task group no longer accepts tasks because one of its tasks raised the exception `cause`."""

    group: str
    cause: BaseException | None

    def __str__(self) -> str:
        kind = "an unhandled failure" if self.cause is None else f"an unhandled {type(self.cause).__name__}"
        return (
            f"Task group {self.group!r} was poisoned by {kind} in one of its tasks and accepts no new tasks. See "
            ".cause."
        )


@error_fields
class TaskDidNotComplete(OperationalError):
    """A joined task was cancelled before it returned. `task` is its path and `outcome` its outcome."""

    task: str
    outcome: str

    def __str__(self) -> str:
        return f"Task {self.task!r} was {self.outcome} before it returned a result. Its work may be incomplete."


@error_fields
class OperationClosed(OperationalError):
    """An operation no longer accepts tasks.

    `kind` is its label; `why` is "closed", "cancelled" or "past its deadline".
    """

    kind: str
    why: str

    def __str__(self) -> str:
        return f"The operation ({self.kind}) is {self.why} and accepts no new tasks. Create a new Operation."


@error_fields
class OperationBound(ContractViolation):
    """An operation that belongs to group `owner` was used with `group`. `kind` is its label."""

    kind: str
    owner: str
    group: str

    def __str__(self) -> str:
        return (
            f"The operation ({self.kind}) belongs to group {self.owner!r} and cannot be used with {self.group!r}. "
            "Create one Operation per group."
        )


@error_fields
class ObserverRefused(ContractViolation):
    """An operation was given a second observer, or one after its first task. `kind` is its label."""

    kind: str
    taken: bool

    def __str__(self) -> str:
        why = "already has an observer" if self.taken else "already has tasks"
        return f"The operation ({self.kind}) {why}. Call observe() once, before the first task."


@error_fields
class FormatTooNew(OperationalError):
    """Stored data was written by a newer version; nothing was changed. `found` and `supported` are format numbers."""

    what: str
    found: int
    supported: int

    def __str__(self) -> str:
        return (
            f"The {self.what} has format {self.found}, but this version of Tenure reads up to {self.supported}. "
            "Upgrade to the version that wrote it, or a later one."
        )


@error_fields
class ReportMalformed(OperationalError, ValueError):
    """The input to `ShutdownReport.from_json` is not a valid report. `problem` gives the details."""

    problem: str

    def __str__(self) -> str:
        return f"Invalid shutdown report: {self.problem}"


# Services and critical tasks


@error_fields
class TransitionRefused(OperationalError):
    """The method `call` is not allowed in the service's current `state`, and changed nothing.

    A correct program can get this error when it races with a shutdown.
    """

    state: str
    call: str

    def __str__(self) -> str:
        what = f"{self.call}() was refused: the service is {self.state}"
        if self.state == "starting":
            return f"{what}; call mark_ready() first"
        return f"{what}, which is irreversible"


@error_fields
class ServiceStarted(ContractViolation):
    """`ServiceLifecycle.start` was called twice. `component` is the path used by the first call."""

    component: str

    def __str__(self) -> str:
        return f"The service lifecycle was already started at {self.component!r}. Pass all servers to one start() call."


@error_fields
class ServiceObserverRefused(ContractViolation):
    """A service was given a second observer, or one after it had left `starting`. `state` is the state it is in."""

    state: str
    taken: bool

    def __str__(self) -> str:
        why = "already has an observer" if self.taken else f"is already {self.state}"
        return f"The service {why}. Call observe() once, before mark_ready()."


@error_fields
class DependenciesExhausted(OperationalError):
    """A service already tracks the maximum of `limit` degraded dependencies."""

    limit: int

    def __str__(self) -> str:
        return f"Too many degraded dependencies (limit {self.limit}). Use fewer names, such as one per store."


@error_fields
class MonitorMisplaced(ContractViolation):
    """A monitor and its critical tasks were placed in the same task group, `group`."""

    group: str

    def __str__(self) -> str:
        return (
            f"A monitor cannot share group {self.group!r} with its critical tasks, because their failure poisons the "
            "group. Use another group, such as context.component('monitor').group."
        )


@error_fields
class SubscribersExhausted(OperationalError):
    """A `CriticalFailures` already has the maximum of `limit` subscribers."""

    limit: int

    def __str__(self) -> str:
        return f"Too many subscribers to critical failures (limit {self.limit}). Close unused channels."


# Schedules


@error_fields
class InvalidSchedule(ContractViolation, ValueError):
    """A schedule setting is invalid, and nothing was changed.

    `what` is the object, such as `FixedRate`, and `mistake` names the field and rule.
    """

    what: str
    mistake: str

    def __str__(self) -> str:
        return f"Invalid {self.what}: {self.mistake}"


@error_fields
class ScheduleInUse(ContractViolation):
    """The schedule named `schedule` is already running."""

    schedule: str

    def __str__(self) -> str:
        return f"Schedule {self.schedule!r} is already running. Create another Schedule to run the job twice."


@error_fields
class ScheduleNotRunning(OperationalError):
    """`run_now` was called on a schedule that is idle or stopping. `schedule` is its name."""

    schedule: str
    state: str

    def __str__(self) -> str:
        return (
            f"Schedule {self.schedule!r} is {self.state} and cannot start a run. Start it with run() or "
            "Schedules.add()."
        )


@error_fields
class SchedulesActive(OperationalError):
    """`clear_completed` was called while `count` schedules of `group` were active. `active` has the first few names."""

    group: str
    active: tuple[str, ...]
    count: int

    def __str__(self) -> str:
        names = ", ".join(map(repr, self.active)) + (", ..." if self.count > len(self.active) else "")
        return (
            f"Cannot clear the schedules of {self.group!r}: {self.count} still active ({names}). Call remove() for "
            "each, or wait until they stop."
        )


@error_fields
class TooManySchedules(OperationalError):
    """The schedule registry of `group` already has `capacity` schedules."""

    group: str
    capacity: int

    def __str__(self) -> str:
        return (
            f"The registry of {self.group!r} is full at {self.capacity} schedules. Call remove() or "
            "clear_completed(), or increase its capacity."
        )


class CronUnavailable(OperationalError):
    """`Cron` requires `cronsim`, which is not installed."""

    def __str__(self) -> str:
        return "Cron requires cronsim. Install it with: pip install cronsim tzdata"


# Memory limits


@error_fields
class MemoryInvalid(ContractViolation, ValueError):
    """A memory limit or policy is invalid. `mistakes` lists every problem."""

    mistakes: tuple[str, ...]

    def __str__(self) -> str:
        return "Invalid memory settings: " + "; ".join(self.mistakes)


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


@error_fields
class MemoryUndetected(OperationalError):
    """The memory limit could not be detected.

    `path` is the unusable file, or None if no source was found. Any `OSError` is the `__cause__`.
    """

    path: str | None
    problem: str

    def __str__(self) -> str:
        return (
            f"Cannot detect the memory limit: {self.path or 'the machine'} {self.problem}. Set {MEMORY_VARIABLE} or "
            "RuntimeConfig(memory_limit=...)."
        )


@error_fields
class MemoryTooSmall(OperationalError):
    """A policy leaves no memory for budgets. `limit` and `headroom` are in bytes; `source` is the limit's origin."""

    limit: int
    source: str
    headroom: int

    def __str__(self) -> str:
        return (
            f"The memory limit of {self.limit} bytes ({self.source}) leaves nothing for budgets with a headroom of "
            f"{self.headroom} bytes. Raise the limit, or use a MemoryPolicy with less headroom or a larger fraction."
        )


# Diagnostics and metrics


@error_fields
class DiagnosticsInvalid(ContractViolation, ValueError):
    """Diagnostics options are invalid. `mistakes` has one message per invalid field."""

    mistakes: tuple[str, ...]

    def __str__(self) -> str:
        return "Invalid diagnostics options: " + "; ".join(self.mistakes)


class MetricsUnavailable(OperationalError):
    """Metrics require `prometheus-client`, which is not installed."""

    def __str__(self) -> str:
        return "Metrics require prometheus-client. Install it with: pip install prometheus-client"


export_errors("lifecycle")
