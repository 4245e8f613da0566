"""The sans-I/O service state machine.

    starting -> ready <-> maintenance -> draining -> stopped

Every state except `stopped` can also move to `failed`.
"""

from typing import Literal, get_args

from lifecycle._errors import TransitionRefused

ServiceState = Literal["starting", "ready", "maintenance", "draining", "stopped", "failed"]
"""The state of a service. `stopped` and `failed` are terminal."""

ServiceCall = Literal[
    "mark_ready", "begin_maintenance", "end_maintenance", "request_shutdown", "mark_stopped", "mark_failed"
]

SERVICE_STATES: tuple[ServiceState, ...] = get_args(ServiceState)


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


def next_state(state: ServiceState, call: ServiceCall) -> ServiceState:
    """Return the state after `call`, which may be the same. Raises `TransitionRefused`."""
    following = _TABLE[call].get(state)
    if following is None:
        raise TransitionRefused(state, call)
    return following
