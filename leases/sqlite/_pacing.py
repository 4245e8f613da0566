"""When the worker thread reads for its watches. Sans-I/O; all times are monotonic seconds."""

from typing import Final

_MIN_POLL: Final = 0.001
MAX_POLL: Final = 0.05
_PAUSE_PER_REVISION: Final = 0.002
_MAX_BUSY_PAUSE: Final = 0.02


class WatchPacing:
    """After a read that has found new revisions, the longer of two pauses applies.

    The *busy* pause grows with the number of those revisions, so that a busy store is read in batches. The *idle* pause
    grows with the time since this client was active, so that it does not wake up for each commit of its neighbors.
    """

    def __init__(self, now: float) -> None:
        self.active_at: float = now
        """When this client last wrote, or one of its watches had a change."""
        self.busy_until: float = 0.0
        self._paused_at = 0.0

    def pause(self, revisions: int, now: float) -> None:
        """Begin both pauses, because a read has found this many new revisions."""
        self._paused_at = now
        self.busy_until = now + min(revisions * _PAUSE_PER_REVISION, _MAX_BUSY_PAUSE)

    def pause_end(self, *, has_new_watch: bool) -> float:
        """Return the end of the longer pause. A client that has just begun to watch is not idle."""
        idle_pause = min((self._paused_at - self.active_at) / 10, MAX_POLL)
        return self.busy_until if has_new_watch else max(self.busy_until, self._paused_at + idle_pause)

    def poll_interval(self, now: float) -> float:
        """Return the time between polls, which grows with the time since this client was active."""
        return min(max((now - self.active_at) / 10, _MIN_POLL), MAX_POLL)
