"""Service health (readiness and liveness) and shutdown requests."""

import logging
from collections.abc import Callable, Mapping
from datetime import timedelta
from math import inf
from types import MappingProxyType
from typing import Literal, final

import attrs
import trio

from lifecycle._errors import ContractViolation, OperationalError, TransitionRefused
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._logs import get_logger
lazy from lifecycle._runtime._context import ServiceContext
lazy from lifecycle._runtime._coordinator import RuntimeHandle
lazy from lifecycle._tasks._deadline import ShutdownDeadline

from ._settings import ServiceSettings
from ._state import ServiceCall, ServiceState, next_state
from ._tasks import ServiceServer, ServiceTasks
lazy from ._critical import CriticalFailure

RecoveryPolicy = Literal["revoke_readiness", "fail", "fail_and_shutdown"]
"""The response to a critical failure: become unready, also mark the service failed, or also shut down."""

MAX_DEGRADED = 64
"""Maximum degraded dependencies per service."""

CRITICAL = "critical"
"""The dependency that a critical failure degrades. Restore it after recovery."""

_log = get_logger("tenure.lifecycle")


@attrs.frozen
class ShutdownRequest:
    """The first shutdown request. Later requests return the same object."""

    reason: str
    """The reason: "pre_stop" for a drain through the probe server, "signal", "internal", or a custom string."""
    at: float
    """The time of the request, on Trio's clock."""
    end: float
    """The deadline at the time of the request, on Trio's clock. The runtime's deadline can move earlier."""

    def remaining(self, now: float) -> float:
        """Return the seconds from `now` until `end`, at least 0."""
        return max(0.0, self.end - now)


@final
class ServiceLifecycle:
    """The state machine behind a service's readiness and liveness checks.

    Readiness says whether the service should receive traffic; liveness says whether it should be left running. A
    draining service is live but not ready. Transitions are synchronous. Create and use this object only in the Trio
    thread.

    A service normally goes through the states `starting`, `ready`, `draining` and `stopped`. It can also move between
    `ready` and `maintenance`, or end as `failed`. It never leaves `stopped` or `failed`. It begins draining when the
    runtime shuts down.
    """

    def __init__(
        self, settings: ServiceSettings | None = None, *, clock: Callable[[], float] = trio.current_time
    ) -> None:
        self._settings = ServiceSettings() if settings is None else settings
        self._clock = clock
        self._state: ServiceState = "starting"
        self._entered: dict[ServiceState, int] = {}
        self._failure: str | None = None
        self._degraded: dict[str, None] = {}
        self._progress_at = clock()
        self._request: ShutdownRequest | None = None
        self._requested = trio.Event()
        self._component: str | None = None
        self._runtime: RuntimeHandle | None = None

    def __repr__(self) -> str:
        return f"<ServiceLifecycle {self.state}>"

    # -- inspection

    @property
    def state(self) -> ServiceState:
        """The current state."""
        return self._state

    @property
    def is_ready(self) -> bool:
        """Whether the state is `ready`, no dependency is degraded, and the runtime is ready."""
        return self._state == "ready" and not self._degraded and (self._runtime is None or self._runtime.ready)

    @property
    def is_live(self) -> bool:
        """Whether the service has not stopped or failed, and made progress within `ServiceSettings.stale_after`."""
        is_stale = self._clock() - self._progress_at > self._settings.stale_after
        return self._state not in ("stopped", "failed") and not is_stale

    @property
    def degraded(self) -> tuple[str, ...]:
        """The names of the degraded dependencies, the oldest first."""
        return tuple(self._degraded)

    @property
    def failure(self) -> str | None:
        """The reason passed to `mark_failed`, or None unless the state is `failed`."""
        return self._failure

    @property
    def shutdown_request(self) -> ShutdownRequest | None:
        """The first shutdown request, or None."""
        return self._request

    @property
    def entered(self) -> Mapping[ServiceState, int]:
        """The number of transitions into each state. States never entered are omitted."""
        return MappingProxyType(self._entered)

    # -- startup

    async def start(self, context: ServiceContext, *servers: ServiceServer) -> None:
        """Start the heartbeat and `servers` in a child of `context`, and follow the runtime's shutdown.

        Servers are bound first. On failure or cancellation, all tasks and ports are released and the call can be
        retried. Raises `ContractViolation` on a second start, `TransitionRefused` after a shutdown request, and
        `GroupClosed` or `GroupPoisoned` if `context` is closed.

        During shutdown, the servers run until the work deadline, or until all other tasks under `context` finish and
        the state becomes `stopped`. A server failure marks the service failed and poisons the child component.
        """
        if self._component is not None:
            raise ContractViolation(
                f"The service lifecycle was already started at {self._component!r}. Pass all servers to one start() "
                "call."
            )
        if self._state not in ("starting", "ready", "maintenance"):
            raise TransitionRefused(self._state, "start")
        tasks = ServiceTasks(context, servers, self.record_progress, self.mark_stopped, self.mark_failed)
        self._component = tasks.context.path
        releases: list[Callable[[], None]] = []
        try:
            await tasks.start(lambda: [release() for release in releases])
        except BaseException:
            self._component = None
            raise
        self._runtime = context.runtime
        deadline, group = context.runtime.deadline, tasks.context.group
        releases.append(deadline.subscribe(lambda: self._follow(deadline)))
        group.at_stop(lambda: self._follow(group.deadline, stopped=True))
        self.record_progress()

    def _follow(self, deadline: ShutdownDeadline, stopped: bool = False) -> None:
        """Record a shutdown that was requested on the runtime or the enclosing component."""
        if self._request is None and (stopped or deadline.frozen):
            self._freeze(deadline.reason or "stopped", deadline.end)

    # -- transitions

    def mark_ready(self) -> bool:
        """Finish startup and return whether the state changed. Raises `TransitionRefused` after a shutdown request."""
        return self._step("mark_ready")

    def begin_maintenance(self) -> bool:
        """Enter `maintenance` and return whether the state changed.

        Raises `TransitionRefused` unless `ready` or already in maintenance.
        """
        return self._step("begin_maintenance")

    def end_maintenance(self) -> bool:
        """Leave `maintenance` and return whether the state changed.

        Raises `TransitionRefused` after a shutdown request.
        """
        return self._step("end_maintenance")

    def mark_stopped(self) -> bool:
        """Enter `stopped` and return whether the state changed. A failed service stays failed."""
        return self._step("mark_stopped")

    def mark_failed(self, why: str = "") -> bool:
        """Enter `failed` permanently and return whether the state changed. A stopped service stays stopped."""
        return self._step("mark_failed", why)

    def record_progress(self) -> None:
        """Reset the liveness timer. The heartbeat calls this every second."""
        self._progress_at = max(self._progress_at, self._clock())

    def degrade(self, dependency: str) -> bool:
        """Mark `dependency` as unavailable, which fails readiness. Return False if it already was.

        Raises `OperationalError` beyond 64 names.
        """
        if dependency in self._degraded:
            return False
        if len(self._degraded) >= MAX_DEGRADED:
            raise OperationalError(
                f"Too many degraded dependencies (limit {MAX_DEGRADED}). Use fewer names, such as one per store."
            )
        self._degraded[dependency] = None
        return True

    def restore(self, dependency: str) -> bool:
        """Mark `dependency` as available. Return False if it was not degraded."""
        if dependency not in self._degraded:
            return False
        del self._degraded[dependency]
        return True

    def _step(self, call: ServiceCall, why: str = "") -> bool:
        previous = self._state
        self._state = next_state(previous, call)
        if self._state == previous:
            return False
        self._entered[self._state] = self._entered.get(self._state, 0) + 1
        if self._state == "failed":
            self._failure = why
        self.record_progress()
        level = logging.ERROR if self._state == "failed" else logging.INFO
        _log.log(level, "service: %s -> %s%s", previous, self._state, why and f" ({why})")
        return True

    # -- shutdown

    def request_shutdown(self, reason: str = "requested", within: float | timedelta | None = None) -> ShutdownRequest:
        """Drain the service and shut down its runtime.

        The timeout is `within` seconds, or `shutdown_within` from the service's settings or else the runtime's. The
        first request, here or on the runtime, fixes the reason and deadline; later calls only return it. A stopped or
        failed service keeps its state but still records the request.
        """
        within = to_optional_seconds(within)
        if self._request is None:
            if within is None:
                within = self._settings.shutdown_within
            if self._runtime is None:
                self._freeze(reason, inf if within is None else self._clock() + max(0.0, within))
            else:
                self._runtime.request_shutdown(reason, within)
                self._follow(self._runtime.deadline)
        assert self._request is not None, "set by the runtime's deadline callback"
        return self._request

    def shutdown_after_delay_(self, reason: str) -> None:
        """Like `request_shutdown`, but apply the runtime's drain delay first."""
        if self._request is None and self._runtime is not None and self._runtime.config.drain_delay:
            self._runtime.shutdown_after_delay_(reason, self._settings.shutdown_within)
        else:
            self.request_shutdown(reason)

    def _freeze(self, reason: str, end: float) -> None:
        self._request = ShutdownRequest(reason, self._clock(), end)
        self._requested.set()
        self._step("request_shutdown", reason)

    async def wait_for_shutdown(self) -> ShutdownRequest:
        """Wait for a shutdown request and return it. This is a checkpoint."""
        await self._requested.wait()
        assert self._request is not None
        return self._request

    # -- critical failures

    def recovery(self, policy: RecoveryPolicy) -> Callable[[CriticalFailure], None]:
        """Return a `spawn_monitor` callback that applies `policy`.

        Every policy degrades the dependency "critical". "fail_and_shutdown" uses the shutdown reason "internal".
        """

        def recover(failure: CriticalFailure) -> None:
            self._degraded[CRITICAL] = None  # A built-in dependency bypasses the limit.
            if policy != "revoke_readiness":
                self.mark_failed(f"critical task {failure.task}: {failure.kind}")
            if policy == "fail_and_shutdown":
                self.request_shutdown("internal")

        return recover
