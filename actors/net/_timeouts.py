"""The idle timeout and the write timeout of one client.

Design: Both change with every request, and almost never expire. So a change only records a time, and one timer of the
system looks at both when the earlier could have passed. A cancel scope for each send would cost more than the send, and
a task for each client more memory than its actor.
"""

from collections.abc import Callable
from math import inf
from typing import Final, final

lazy from actors._model.core._system_core import SystemCore
lazy from actors._model.core._timer_queue import TimerEntry

lazy from ._limits import Limits

RECHECK_DELAY: Final = 1.0
"""Seconds between the checks of a client that would be idle if the server were not working for it."""


@final
class Timeouts:
    """Calls `on_idle` or `on_write_timeout` when a limit has passed. The callbacks run in the system's timer task.

    While a request has been pending for `idle_timeout` without output, it calls `on_long_request` every second instead.
    """

    def __init__(
        self,
        system: SystemCore,
        limits: Limits,
        on_idle: Callable[[], None],
        on_long_request: Callable[[], None],
        on_write_timeout: Callable[[], None],
    ) -> None:
        self._timers = system.timers
        self._now = system.clock_
        self._limits = limits
        self._on_idle = on_idle
        self._on_long_request = on_long_request
        self._on_write_timeout = on_write_timeout
        self._idle_at = self._now() + limits.idle_timeout
        self._send_due = inf
        self._awaiting_since = -inf
        self._timer: TimerEntry[Callable[[], None]] | None = None
        self.is_awaiting_actor: bool = False
        """Whether the actor has input to handle. A slow handler does not make its client idle."""
        self._check_by(self._idle_at)

    def begin_awaiting_actor(self) -> None:
        """Record that the actor has input to handle, until the caller clears `is_awaiting_actor`."""
        self.is_awaiting_actor = True
        self._awaiting_since = self._now()

    def record_frame(self) -> None:
        """Record that a complete frame was handled. Single bytes do not count, or they could hold a connection."""
        self._idle_at = self._now() + self._limits.idle_timeout

    def begin_send(self) -> None:
        """Start the write timeout."""
        self._send_due = self._now() + self._limits.write_timeout
        self._check_by(self._send_due)

    def end_send(self) -> None:
        """Stop the write timeout, and restart the idle timeout."""
        self._send_due = inf
        self._idle_at = self._now() + self._limits.idle_timeout

    def check_soon(self) -> None:
        """Look at the limits without waiting for the next check."""
        self._check_by(self._now())

    def close(self) -> None:
        """Remove the timer, and the callbacks, whose reference cycle would keep the client's buffers in memory."""
        self._cancel()
        self._on_idle = self._on_long_request = self._on_write_timeout = lambda: None

    def _cancel(self) -> None:
        if self._timer is not None:
            self._timers.cancel(self._timer)
            self._timer = None

    def _check_by(self, due: float) -> None:
        if due < (inf if self._timer is None else self._timer.due):
            self._cancel()
            self._timer = self._timers.add(due, self._check)

    def _check(self) -> None:
        self._timer = None
        now = self._now()
        if now >= self._send_due:
            self._on_write_timeout()
        elif now < self._idle_at:
            self._check_by(min(self._idle_at, self._send_due))
        elif self._send_due < inf:
            self._check_by(min(now + RECHECK_DELAY, self._send_due))
        elif self.is_awaiting_actor:
            is_long = now >= (long_at := self._awaiting_since + self._limits.idle_timeout)
            self._check_by(min(now + RECHECK_DELAY, inf if is_long else long_at))
            if is_long:
                self._on_long_request()
        else:
            self._check_by(now + self._limits.idle_timeout)
            self._on_idle()
