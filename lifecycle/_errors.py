"""Base exception classes, and errors raised by the runtime and task groups.

A `ContractViolation` is a programming error. An `OperationalError` is a condition that a correct program can encounter.
No class is both. Validation messages name fields and rules but omit string values, which could be secrets.
"""

from __future__ import annotations


class LifecycleError(Exception):
    """Base class for all errors raised by this package."""


class ContractViolation(LifecycleError):
    """A programming error: the caller misused the API, and retrying cannot succeed."""


class OperationalError(LifecycleError):
    """A run-time condition, such as overload or shutdown, prevented the call from succeeding."""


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
