"""The actors of this process that wait for the result of a call.

A call that a shutdown refuses returns to its queue for the next process. An actor that waits for that call would hold
up the same shutdown until its deadline, and lose its backlog. Such a call therefore uses its attempt, so that the actor
can hear of the failure.
"""

from collections.abc import Generator
from contextlib import contextmanager
from typing import Final

from actors._model.core._current import current_cell
lazy from actors._model.core._system_core import SystemCore

_waits: Final[dict[object, tuple[str, SystemCore]]] = {}
"""The id of the call and the system of the actor, for each wait. Several threads change it."""


@contextmanager
def waiting_for(id: str) -> Generator[None]:
    """Record that the current actor, if there is one, waits for a call during the block."""
    key = object()
    try:
        if (cell := current_cell()) is not None:
            _waits[key] = id, cell.system
        yield
    finally:
        _waits.pop(key, None)


def is_awaited_around(id: str, system: SystemCore) -> bool:
    """Return whether an actor of a system around `system` waits for a call."""
    return any(awaited == id and system.nesting_.is_inside(other) for awaited, other in [*_waits.values()])
