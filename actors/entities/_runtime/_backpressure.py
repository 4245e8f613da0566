"""Make the turns that publish to a topic wait while this process's relay is behind.

Design: A relay needs two commits for each page, and one write for each of its batches. Every such step waits for a
group of turns, which can add several pages. So under full load, the outbox would grow however large the pages were.

Other hosts, or an outage, can keep the relay behind. After each `MAX_HOLD`, turns therefore run freely for as long.
"""

from math import inf
from typing import Final, final

import trio

lazy from ._call import Call

MAX_HOLD: Final = 1.0
"""In seconds."""


@final
class RelayBackpressure:
    """Delays a turn if an earlier turn with the same entity type and message type has published."""

    def __init__(self) -> None:
        self._publishers: set[tuple[str, str]] = set()
        self._caught_up: trio.Event | None = None
        self._hold_until = -inf

    def note_published(self, call: Call) -> None:
        self._publishers.add((call.entity[0], call.message_type))

    def update(self, *, is_behind: bool) -> None:
        if is_behind:
            if self._caught_up is None or trio.current_time() >= self._hold_until + MAX_HOLD:
                self._caught_up, self._hold_until = trio.Event(), trio.current_time() + MAX_HOLD
        elif self._caught_up is not None:
            self._caught_up.set()
            self._caught_up = None

    def holds(self, call: Call) -> bool:
        """Return whether the turn of `call` must `wait` first."""
        return (
            self._caught_up is not None
            and trio.current_time() < self._hold_until
            and (call.entity[0], call.message_type) in self._publishers
        )

    async def wait(self) -> None:
        assert self._caught_up is not None
        with trio.move_on_at(self._hold_until):
            await self._caught_up.wait()
