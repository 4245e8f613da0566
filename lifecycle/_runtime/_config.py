"""Runtime configuration and its validation, which does no I/O."""

from collections.abc import Callable, Iterator
from typing import Literal

import attrs
import trio

from lifecycle._errors import ConfigInvalid
from lifecycle._lanes._policy import LaneSettings
from lifecycle._machine._memory import MemoryPolicy
from lifecycle._report._report import ShutdownReport
from lifecycle._tasks._deadline import cleanup_reserve
from lifecycle._util._callables import is_async
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import describe_number, integer_errors, is_number

lazy from ._runtime import Runtime

WHOLE_MEMORY = MemoryPolicy.whole()

OnPoison = Literal["shutdown", "degrade"]
OnOverrun = Literal["exit", "wait"]


@attrs.frozen
class RuntimeConfig:
    """The settings of a runtime. The constructor does not validate; `Runtime.plan` reports all errors together.

    Example::

        config = RuntimeConfig(name="orders", shutdown_within=10, signals=False)
        assert config.mistakes() == ()
        async with open_runtime(config) as context:
            pass
        assert context.runtime.report.name == "orders"
    """

    name: str = "tenure"
    """The runtime's name in logs and in the report."""

    shutdown_within: float = attrs.field(default=30.0, converter=to_seconds)
    """The graceful shutdown timeout in seconds, from the first stop request through cleanup."""

    signals: bool = True
    """Handle SIGINT and SIGTERM. The first signal starts a graceful shutdown, and the second forces it.

    A SIGTERM within a second of the first signal is ignored, because launchers such as `uv run` repeat it.
    """

    on_poison: OnPoison = "shutdown"
    """The response to an unhandled exception in an unsupervised task.

    `shutdown` shuts down with reason "internal"; `degrade` keeps other tasks running. Either way the exception is
    logged, and raised when the runtime exits.
    """

    on_overrun: OnOverrun | None = None
    """The response to tasks that outlast the shutdown deadline, after the report is published.

    `exit` terminates the process with status 70; `wait` keeps waiting and logs reminders. None means `exit` for
    `Runtime.run` and `wait` for `open_runtime`.

    With `signals`, a watchdog thread exits the process if the event loop is blocked past the deadline. An explicit
    `wait` disables the watchdog.
    """

    report_sink: Callable[[ShutdownReport], None] | None = None
    """Called once with the report, before the process may be ended. Exceptions from it are logged. If the event
    loop is blocked past the deadline, it is called from another thread and has one second to return."""

    parallelism: int | None = None
    """The CPU count used to size the thread pools. By default it is detected from CPU affinity and cgroup quotas."""

    lanes: LaneSettings | None = None
    """The limits of the thread pools. By default they are derived from `parallelism`."""

    memory_limit: int | None = None
    """The process memory limit in bytes.

    Defaults to TENURE_PROCESS_MEMORY_LIMIT_BYTES if set, otherwise the smaller of the cgroup limit and physical memory.
    """

    memory: MemoryPolicy = WHOLE_MEMORY
    """The part of the memory limit given to the root budget."""

    budget_keys: int = 4096
    """Maximum registered budget keys."""

    metadata_targets: int = 4096
    """Maximum registered metadata resources."""

    drain_delay: float = attrs.field(default=0.0, converter=to_seconds)
    """Seconds between the first signal (or `POST /drainz`) and the start of the drain. Readiness is false during the
    delay, but everything keeps running, so that load balancers can deregister the process before its listeners close.
    The delay counts toward `shutdown_within`; if `ServiceSettings.shutdown_within` is too short for it, half of that is
    used. Any further shutdown request ends the delay, except for the first signal after `/drainz`."""

    @staticmethod
    def for_parallelism(name: str, parallelism: int) -> RuntimeConfig:
        """Return a configuration for `parallelism` CPUs. Values below 1 count as 1."""
        return RuntimeConfig(name, parallelism=max(1, parallelism))

    def mistakes(self) -> tuple[str, ...]:
        """Return all validation errors, each naming its field, or an empty tuple if there are none."""
        return tuple(_validation_errors(self))


@attrs.frozen
class RuntimePlan:
    """A validated configuration. The constructor raises `ConfigInvalid`."""

    config: RuntimeConfig

    def __attrs_post_init__(self) -> None:
        mistakes = self.config.mistakes()
        if mistakes:
            raise ConfigInvalid(mistakes)

    def build(self, *, clock: trio.abc.Clock | None = None) -> Runtime:
        """Detect resource limits and create a single-use runtime.

        A plan can build any number of runtimes. Tests can pass a virtual `clock`. Raises `OperationalError` if the
        memory limit is invalid, undetectable or too small.
        """
        return Runtime(self, clock)


def _validation_errors(config: RuntimeConfig) -> Iterator[str]:
    # Check types too, because settings often come from a file or the environment.
    values: dict[str, object] = {field.name: getattr(config, field.name) for field in attrs.fields(RuntimeConfig)}
    name, sink = values["name"], values["report_sink"]
    if not isinstance(name, str) or not name.strip():
        yield "name must be a string that is not blank"
    invalid = [text for field in ("shutdown_within", "drain_delay") for text in _seconds_errors(field, values[field])]
    yield from invalid
    if not invalid and config.drain_delay:
        limit = config.shutdown_within - cleanup_reserve(config.shutdown_within)
        if config.drain_delay >= limit:
            yield f"drain_delay counts toward shutdown_within and must be below {limit:g} (got {config.drain_delay:g})"
    if not isinstance(values["signals"], bool):
        yield f"signals must be True or False, not {_kind(values['signals'])}"
    if values["on_poison"] not in ("shutdown", "degrade"):
        yield 'on_poison must be "shutdown" or "degrade"'
    if values["on_overrun"] not in ("exit", "wait", None):
        yield 'on_overrun must be "exit", "wait" or None'
    if sink is not None and not callable(sink):
        yield f"report_sink must be a function that takes the report, not {_kind(sink)}"
    if is_async(sink):
        yield "report_sink must be a synchronous function, not an async one"
    yield from _lane_errors(values["parallelism"], values["lanes"])
    yield from _memory_errors(values["memory_limit"], values["memory"])
    for field in ("budget_keys", "metadata_targets"):
        yield from integer_errors(field, values[field], 1)


def _lane_errors(parallelism: object, lanes: object) -> Iterator[str]:
    if parallelism is not None:
        yield from integer_errors("parallelism", parallelism, 1)
    if isinstance(lanes, LaneSettings):
        yield from (f"lanes: {mistake}" for mistake in lanes.mistakes())
    elif lanes is not None:
        yield f"lanes must be LaneSettings or None, not {_kind(lanes)}"


def _memory_errors(limit: object, policy: object) -> Iterator[str]:
    if limit is not None:
        yield from integer_errors("memory_limit", limit, 1)
    if isinstance(policy, MemoryPolicy):
        yield from (f"memory: {mistake}" for mistake in policy.mistakes())
    else:
        yield f"memory must be a MemoryPolicy, not {_kind(policy)}"


def _seconds_errors(field: str, seconds: object) -> Iterator[str]:
    if not is_number(seconds, 0):
        yield f"{field} must be a finite number of seconds, at least 0, not {describe_number(seconds)}"


def _kind(value: object) -> str:
    # Show only the type, because the value could be a secret.
    return type(value).__name__
