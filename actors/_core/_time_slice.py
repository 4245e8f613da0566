"""Limits on how long an actor runs before it yields to other tasks."""

from __future__ import annotations

from math import inf
from threading import get_ident
from time import perf_counter
from typing import TYPE_CHECKING, Literal, final

if TYPE_CHECKING:
    from collections.abc import Callable

MAX_MESSAGES = 64
"""The maximum number of messages per slice."""

MAX_SECONDS = 50e-6
"""The maximum duration of a slice, checked after each message."""


def _stopped_clock() -> float:
    return 0.0


@final
class TimeSlice:
    """The current time slice, shared by all actors of a system.

    A message loop starts a slice, processes messages until it is used up, and yields. An inline ask is charged to the
    caller's slice. In `count` mode no clock is read, so runs on a virtual clock are reproducible.
    """

    __slots__ = ("clock", "end", "left", "messages", "seconds", "thread")

    def __init__(self, by: Literal["time", "count"] = "time") -> None:
        self.messages: int = MAX_MESSAGES
        self.clock: Callable[[], float] = perf_counter if by == "time" else _stopped_clock
        self.seconds: float = MAX_SECONDS if by == "time" else inf
        self.thread: int = get_ident()
        self.left: int = 0
        self.end: float = 0.0

    def renew(self) -> None:
        """Start a new slice. Call this after yielding to the scheduler."""
        self.left = self.messages
        self.end = self.clock() + self.seconds
