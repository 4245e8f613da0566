"""The errors of the service lifecycle and of critical services."""

from __future__ import annotations

from lifecycle._errors import ContractViolation, OperationalError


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
