"""Decide which stop signals are requests, from the times at which they arrived.

One request can deliver SIGTERM twice: a service manager signals every process, and a launcher such as `uv run` forwards
its own signal too. So a SIGTERM shortly after the first signal is a *repeat*, which is ignored. A SIGINT never is one,
because a person who presses Ctrl-C again wants to force the exit.

Design: The signal handler drops a repeat, so the event loop never sees it, and cannot misjudge it after being blocked.
A Python handler is itself late during a C call, so the watchdog also reports each signal when it arrives.
"""

import signal
import time
from collections.abc import Callable
from itertools import zip_longest
from math import inf
from types import FrameType
from typing import Final, Self, final

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)

REPEAT_WINDOW: Final = 1.0
"""Seconds after the first signal in which a SIGTERM belongs to the same request."""


def is_repeat(number: int, since_first: float) -> bool:
    """Return whether a signal that arrives `since_first` seconds after the first one is the same request."""
    return number == signal.SIGTERM and since_first < REPEAT_WINDOW


@final
class StopRequests:
    """The arrival times of the stop signals. Sans-I/O: callers pass in times.

    A signal is *seen* on the wakeup descriptor and *handled* by the Python handler, in either order and in different
    threads. The earlier time counts. Recording ends with the second request, which bounds the lists.
    """

    def __init__(self) -> None:
        self._seen: dict[int, list[float]] = {number: [] for number in STOP_SIGNALS}
        self._handled: dict[int, list[float]] = {number: [] for number in STOP_SIGNALS}

    @property
    def first_at(self) -> float:
        """When the first request arrived, or `inf`."""
        return min((when for when, _ in self._arrivals()), default=inf)

    @property
    def second_at(self) -> float:
        """When the request arrived that forces the shutdown, or `inf`."""
        arrivals = self._arrivals()
        return next((when for when, number in arrivals[1:] if not is_repeat(number, when - arrivals[0][0])), inf)

    @property
    def has_handled(self) -> bool:
        """Whether the Python handler has run."""
        return any(self._handled.values())

    def record_seen(self, number: int, now: float) -> None:
        """Record a signal from the wakeup descriptor."""
        if self.second_at == inf:
            self._seen[number].append(now)

    def record_handled(self, number: int, now: float) -> bool:
        """Record a call of the Python handler. Return False if the signal is a repeat."""
        is_first = not self.has_handled
        if self.second_at == inf or len(self._handled[number]) < len(self._seen[number]):
            self._handled[number].append(now)
        return is_first or self.second_at < inf

    def discard_unhandled(self) -> None:
        """Forget the signals that were only seen. Call this when the handler has had its chance to run."""
        for number, seen in self._seen.items():
            del seen[len(self._handled[number]) :]

    def _arrivals(self) -> list[tuple[float, int]]:
        return sorted(
            (min(times), number)
            for number in STOP_SIGNALS
            for times in zip_longest(self._seen[number], self._handled[number], fillvalue=inf)
        )


@final
class RepeatFilter:
    """A context manager that records the stop signals, and passes all but repeats to the previous handlers.

    Enter it in the main thread, inside `trio.open_signal_receiver`. `clock` and `on_request` are called in the signal
    handler, the latter only for a request.
    """

    def __init__(self, clock: Callable[[], float], on_request: Callable[[], None] = lambda: None) -> None:
        self.requests = StopRequests()
        self._clock = clock
        self._on_request = on_request
        self._handlers: dict[int, Callable[[int, FrameType | None], object]] = {}

    def __enter__(self) -> Self:
        for number in STOP_SIGNALS:
            handler = signal.getsignal(number)
            if callable(handler):
                self._handlers[number] = handler
                signal.signal(number, self._handle)
        return self

    def __exit__(self, *exc_info: object) -> None:
        for number, handler in self._handlers.items():
            signal.signal(number, handler)

    def is_handler_of(self, number: int) -> bool:
        """Return whether this is a stop signal whose handler no other code has replaced."""
        return number in STOP_SIGNALS and signal.getsignal(number) == self._handle

    def _handle(self, number: int, frame: FrameType | None) -> None:
        if self.requests.record_handled(number, self._clock()):
            self._on_request()
            self._handlers[number](number, frame)

    def cover_late_repeat(self) -> None:
        """Keep a repeat from killing a process whose shutdown was faster. Call this after the handlers are restored.

        The process would otherwise skip the rest of its program, and exit as if it had been killed.
        """
        if self.requests.has_handled and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
            time_left = self.requests.first_at + REPEAT_WINDOW - self._clock()
            if time_left > 0:
                _ignore_sigterm_until(time.monotonic() + time_left)


def _ignore_sigterm_until(until: float) -> None:
    """Give SIGTERM its default action only from the time `until`. Subprocesses would inherit `SIG_IGN`."""

    def handle(number: int, _: FrameType | None) -> None:
        if time.monotonic() >= until:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    signal.signal(signal.SIGTERM, handle)
