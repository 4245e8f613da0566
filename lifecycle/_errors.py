"""Base exception classes, and the errors of the runtime, task groups, services, schedules and memory limits.

A `ContractViolation` is a programming error. An `OperationalError` is a condition that a correct program can encounter.
No class is both. Validation messages name fields and rules but omit string values, which could be secrets.
"""

from __future__ import annotations

MEMORY_VARIABLE = "TENURE_PROCESS_MEMORY_LIMIT_BYTES"
"""The environment variable that overrides the memory limit, in bytes."""


class LifecycleError(Exception):
    """Base class for all errors raised by this package."""


class ContractViolation(LifecycleError):
    """A programming error: the caller misused the API, and retrying cannot succeed."""


class OperationalError(LifecycleError):
    """A run-time condition, such as overload or shutdown, prevented the call from succeeding."""


# The runtime and task groups


class ConfigInvalid(ContractViolation):
    """A configuration is invalid. `mistakes` lists every problem, each naming its field."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid configuration: " + "; ".join(self.mistakes)


class AlreadyInTrio(ContractViolation):
    """`Runtime.run` was called from a thread that is already running Trio."""

    def __str__(self) -> str:
        return "Cannot call Runtime.run() while Trio is running in this thread. Use open_runtime() instead."


class AlreadyRun(ContractViolation):
    """A runtime was run a second time. `runtime` is its name."""

    def __init__(self, runtime: str) -> None:
        super().__init__(runtime)
        self.runtime = runtime

    def __str__(self) -> str:
        return f"Runtime {self.runtime!r} has already been run. Build a new one from the same plan."


class SignalsUnavailable(ContractViolation):
    """The runtime named `runtime` tried to handle signals outside the main thread."""

    def __init__(self, runtime: str) -> None:
        super().__init__(runtime)
        self.runtime = runtime

    def __str__(self) -> str:
        return (
            f"Runtime {self.runtime!r} cannot handle signals outside the main thread. Run it in the main thread, or "
            "use RuntimeConfig(signals=False) and call request_shutdown()."
        )


class NameBlank(ContractViolation):
    """A component name is blank. `parent` is the path of the parent component."""

    def __init__(self, parent: str) -> None:
        super().__init__(parent)
        self.parent = parent

    def __str__(self) -> str:
        return f"Cannot create a component under {self.parent!r}: the name must not be blank"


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


class OperationClosed(OperationalError):
    """An operation no longer accepts tasks.

    `kind` is its label; `why` is "closed", "cancelled" or "past its deadline".
    """

    def __init__(self, kind: str, why: str) -> None:
        super().__init__(kind, why)
        self.kind = kind
        self.why = why

    def __str__(self) -> str:
        return f"The operation ({self.kind}) is {self.why} and accepts no new tasks. Create a new Operation."


class OperationBound(ContractViolation):
    """An operation that belongs to group `owner` was used with `group`. `kind` is its label."""

    def __init__(self, kind: str, owner: str, group: str) -> None:
        super().__init__(kind, owner, group)
        self.kind = kind
        self.owner = owner
        self.group = group

    def __str__(self) -> str:
        return (
            f"The operation ({self.kind}) belongs to group {self.owner!r} and cannot be used with {self.group!r}. "
            "Create one Operation per group."
        )


class ObserverRefused(ContractViolation):
    """An operation was given a second observer, or one after its first task. `kind` is its label."""

    def __init__(self, kind: str, taken: bool) -> None:
        super().__init__(kind, taken)
        self.kind = kind
        self.taken = taken

    def __str__(self) -> str:
        why = "already has an observer" if self.taken else "already has tasks"
        return f"The operation ({self.kind}) {why}. Call observe() once, before the first task."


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


class ReportMalformed(OperationalError):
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


class ServiceStarted(ContractViolation):
    """`ServiceLifecycle.start` was called twice. `component` is the path used by the first call."""

    def __init__(self, component: str) -> None:
        super().__init__(component)
        self.component = component

    def __str__(self) -> str:
        return f"The service lifecycle was already started at {self.component!r}. Pass all servers to one start() call."


class ServiceObserverRefused(ContractViolation):
    """A service was given a second observer, or one after it had left `starting`. `state` is the state it is in."""

    def __init__(self, state: str, taken: bool) -> None:
        super().__init__(state, taken)
        self.state = state
        self.taken = taken

    def __str__(self) -> str:
        why = "already has an observer" if self.taken else f"is already {self.state}"
        return f"The service {why}. Call observe() once, before mark_ready()."


class DependenciesExhausted(OperationalError):
    """A service already tracks the maximum of `limit` degraded dependencies."""

    def __init__(self, limit: int) -> None:
        super().__init__(limit)
        self.limit = limit

    def __str__(self) -> str:
        return f"Too many degraded dependencies (limit {self.limit}). Use fewer names, such as one per store."


class MonitorMisplaced(ContractViolation):
    """A monitor and its critical tasks were placed in the same task group, `group`."""

    def __init__(self, group: str) -> None:
        super().__init__(group)
        self.group = group

    def __str__(self) -> str:
        return (
            f"A monitor cannot share group {self.group!r} with its critical tasks, because their failure poisons the "
            "group. Use another group, such as context.component('monitor').group."
        )


class SubscribersExhausted(OperationalError):
    """A `CriticalFailures` already has the maximum of `limit` subscribers."""

    def __init__(self, limit: int) -> None:
        super().__init__(limit)
        self.limit = limit

    def __str__(self) -> str:
        return f"Too many subscribers to critical failures (limit {self.limit}). Close unused channels."


# Schedules


class InvalidSchedule(ContractViolation):
    """A schedule setting is invalid, and nothing was changed.

    `what` is the object, such as `FixedRate`, and `mistake` names the field and rule.
    """

    def __init__(self, what: str, mistake: str) -> None:
        super().__init__(what, mistake)
        self.what = what
        self.mistake = mistake

    def __str__(self) -> str:
        return f"Invalid {self.what}: {self.mistake}"


class ScheduleInUse(ContractViolation):
    """The schedule named `schedule` is already running."""

    def __init__(self, schedule: str) -> None:
        super().__init__(schedule)
        self.schedule = schedule

    def __str__(self) -> str:
        return f"Schedule {self.schedule!r} is already running. Create another Schedule to run the job twice."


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


class SchedulesActive(OperationalError):
    """`clear_completed` was called while `count` schedules of `group` were active. `active` has the first few names."""

    def __init__(self, group: str, active: tuple[str, ...], count: int) -> None:
        super().__init__(group, active, count)
        self.group = group
        self.active = active
        self.count = count

    def __str__(self) -> str:
        names = ", ".join(map(repr, self.active)) + (", ..." if self.count > len(self.active) else "")
        return (
            f"Cannot clear the schedules of {self.group!r}: {self.count} still active ({names}). Call remove() for "
            "each, or wait until they stop."
        )


class TooManySchedules(OperationalError):
    """The schedule registry of `group` already has `capacity` schedules."""

    def __init__(self, group: str, capacity: int) -> None:
        super().__init__(group, capacity)
        self.group = group
        self.capacity = capacity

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


class MemoryInvalid(ContractViolation):
    """A memory limit or policy is invalid. `mistakes` lists every problem."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid memory settings: " + "; ".join(self.mistakes)


class MemoryVariableInvalid(OperationalError):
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


class MemoryUndetected(OperationalError):
    """The memory limit could not be detected.

    `path` is the unusable file, or None if no source was found. Any `OSError` is the `__cause__`.
    """

    def __init__(self, path: str | None, problem: str) -> None:
        super().__init__(path, problem)
        self.path = path
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"Cannot detect the memory limit: {self.path or 'the machine'} {self.problem}. Set {MEMORY_VARIABLE} or "
            "RuntimeConfig(memory_limit=...)."
        )


class MemoryTooSmall(OperationalError):
    """A policy leaves no memory for budgets. `limit` and `headroom` are in bytes; `source` is the limit's origin."""

    def __init__(self, limit: int, source: str, headroom: int) -> None:
        super().__init__(limit, source, headroom)
        self.limit = limit
        self.source = source
        self.headroom = headroom

    def __str__(self) -> str:
        return (
            f"The memory limit of {self.limit} bytes ({self.source}) leaves nothing for budgets with a headroom of "
            f"{self.headroom} bytes. Raise the limit, or use a MemoryPolicy with less headroom or a larger fraction."
        )


# Diagnostics and metrics


class DiagnosticsInvalid(ContractViolation):
    """Diagnostics options are invalid. `mistakes` has one message per invalid field."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid diagnostics options: " + "; ".join(self.mistakes)


class MetricsUnavailable(OperationalError):
    """Metrics require `prometheus-client`, which is not installed."""

    def __str__(self) -> str:
        return "Metrics require prometheus-client. Install it with: pip install prometheus-client"
