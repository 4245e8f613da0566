"""The sans-I/O service state machine.

    starting -> ready <-> maintenance -> draining -> stopped

Every state except `stopped` can also move to `failed`.
"""

from __future__ import annotations

from typing import Literal, final

import attrs

from lifecycle._errors import OperationalError, TransitionRefused

ServiceState = Literal["starting", "ready", "maintenance", "draining", "stopped", "failed"]
"""The state of a service. `stopped` and `failed` are terminal."""

ServiceCall = Literal[
    "mark_ready", "begin_maintenance", "end_maintenance", "request_shutdown", "mark_stopped", "mark_failed"
]

SERVICE_STATES: tuple[ServiceState, ...] = ("starting", "ready", "maintenance", "draining", "stopped", "failed")

MAX_DEGRADED = 64
"""Maximum degraded dependencies per service."""

# Maps a call and the current state to the next state. A missing entry rejects the call.
_TABLE: dict[ServiceCall, dict[ServiceState, ServiceState]] = {
    "mark_ready": {"starting": "ready", "ready": "ready", "maintenance": "maintenance"},
    "begin_maintenance": {"ready": "maintenance", "maintenance": "maintenance"},
    "end_maintenance": {"maintenance": "ready", "ready": "ready"},
    "request_shutdown": {
        "starting": "draining", "ready": "draining", "maintenance": "draining",
        "draining": "draining", "stopped": "stopped", "failed": "failed",
    },
    "mark_stopped": {
        "starting": "stopped", "ready": "stopped", "maintenance": "stopped",
        "draining": "stopped", "stopped": "stopped", "failed": "failed",
    },
    "mark_failed": {
        "starting": "failed", "ready": "failed", "maintenance": "failed",
        "draining": "failed", "stopped": "stopped", "failed": "failed",
    },
}  # fmt: skip


@attrs.frozen
class ServiceTransition:
    """A state change. Observers see every one, so each `previous` equals the preceding `next`."""

    previous: ServiceState
    next: ServiceState
    at: float
    """The time of the transition, on Trio's clock."""
    why: str = ""
    """The reason for a shutdown or failure."""


@final
class ServiceStates:
    """A service's state, last progress time and degraded dependencies."""

    __slots__ = ("_degraded", "counts", "failure", "progress_at", "stale_after", "state")

    def __init__(self, stale_after: float, now: float) -> None:
        self.state: ServiceState = "starting"
        self.stale_after = stale_after
        self.progress_at = now
        self.failure: str | None = None
        self.counts: dict[ServiceState, int] = {}
        self._degraded: dict[str, None] = {}

    def apply(self, call: ServiceCall, now: float, why: str = "") -> ServiceTransition | None:
        """Apply `call` and return the transition, or None if the state is unchanged. Raises `TransitionRefused`."""
        previous = self.state
        following = _TABLE[call].get(previous)
        if following is None:
            raise TransitionRefused(previous, call)
        if following == previous:
            return None
        self.state = following
        self.counts[following] = self.counts.get(following, 0) + 1
        if following == "failed":
            self.failure = why
        self.record_progress(now)
        return ServiceTransition(previous, following, now, why)

    def check_startable(self) -> None:
        """Raise `TransitionRefused` if the service is draining, stopped or failed."""
        if self.state not in ("starting", "ready", "maintenance"):
            raise TransitionRefused(self.state, "start")

    @property
    def terminal(self) -> bool:
        return self.state in ("stopped", "failed")

    # -- liveness

    def record_progress(self, now: float) -> None:
        self.progress_at = max(self.progress_at, now)

    def is_live(self, now: float) -> bool:
        return not self.terminal and now - self.progress_at <= self.stale_after

    # -- readiness

    @property
    def is_ready(self) -> bool:
        return self.state == "ready" and not self._degraded

    @property
    def degraded(self) -> tuple[str, ...]:
        """The names of the degraded dependencies, the oldest first."""
        return tuple(self._degraded)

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

    def degrade_always(self, dependency: str) -> None:
        """Degrade a built-in dependency, bypassing the limit."""
        self._degraded[dependency] = None

    def restore(self, dependency: str) -> bool:
        """Mark `dependency` as available. Return False if it was not degraded."""
        if dependency not in self._degraded:
            return False
        del self._degraded[dependency]
        return True
