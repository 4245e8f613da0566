"""Let a component tell which of its work dates from before the calling actor last restarted."""

from contextvars import ContextVar
from itertools import count
from typing import Final

next_serial: Final = count(1).__next__
"""Return a number that orders an event among the restarts. A clock would not, because virtual time can stand still."""

_LAST_RESTART: Final = ContextVar("tenure_last_restart", default=0)


def note_restart() -> None:
    """Record that the current task has restarted. The tasks and actors that it starts inherit the record."""
    _LAST_RESTART.set(next_serial())


def precedes_restart(serial: int) -> bool:
    """Return whether `serial` was taken before the current task's last restart, or False if it has had none."""
    return serial < _LAST_RESTART.get()
