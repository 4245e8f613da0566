"""Decide when a process asks again for a queue whose rate limit is used up. Sans-I/O.

Invariants: Only the store enforces a limit. A wrong time here costs a store call or an unused start, and nothing else.

Design: The worker that has got a start asks for the next one, as long as it has a free slot. A worker that has lost a
start to another *stands by*: it skips a random number of starts, which grows with the number of workers. All of those
together then ask for about every fourth start, however many there are, and one of them soon takes over from a worker
that is full or gone. If the calls are too slow for one worker's slots, workers must take over from each other all the
time. A standby is then shorter, and at the end of each call, its worker looks whether a start is unused.

Rejected: Every worker asks for every start, which cost ten workers eleven store calls for each.
"""

from math import inf
from typing import Final, final
lazy from random import Random

lazy from actors._jobs.table._values import RateWait

lazy from ._slots import Slots

MIN_WAIT: Final = 0.005
"""In seconds. It is within `PACE_SLACK`, so a high rate is claimed in batches without loss."""
MAX_WAIT: Final = 30.0
"""In seconds. No hint says that another worker has given a start back, and Trio's clock stops during a suspend."""
MAX_SKIPPED_PER_RIVAL: Final = 8
"""A standby skips up to this many starts for each other worker."""
MAX_GAP_WITH_THREAD: Final = 10.0
"""A queue with up to this many seconds between its starts keeps a thread. A rarer start is not worth an idle one."""


@final
class RateWaits:
    """The queues that wait for their rate limit. It keeps their `Slots.waits_for_rate` up to date."""

    def __init__(self, random: Random) -> None:
        self.ends: dict[Slots, float] = {}
        """When each wait ends. Only this class changes it."""
        self._random = random
        self._next_starts: dict[Slots, float] = {}
        """When the store last said that each queue's next start would be allowed."""
        self._standing_by: set[Slots] = set()

    @property
    def needs_thread(self) -> bool:
        """Whether a `def` job is between two starts, and the next would otherwise wait for a slow job to end."""
        return any(slots.is_limited and not slots.used and slots.gap <= MAX_GAP_WITH_THREAD for slots in self.ends)

    def follow(self, slots: Slots, wait: RateWait, now: float) -> None:
        """Begin the wait that an exchange has reported."""
        next_start = now + wait.seconds
        # A worker that has only asked too early finds the same next start as before.
        has_lost = wait.rivals > 0 and next_start > self._next_starts.get(slots, inf) + slots.gap / 2
        self._next_starts[slots] = next_start
        skipped = self._random.randint(0, _most_skipped(slots, wait.rivals)) if has_lost else 0
        self.begin(slots, wait.seconds + skipped * slots.gap, now)
        if skipped:
            self._standing_by.add(slots)

    def begin(self, slots: Slots, seconds: float, now: float) -> None:
        """Begin a wait, which replaces any other of this queue."""
        slots.waits_for_rate = True
        self.ends[slots] = now + min(max(seconds, MIN_WAIT), MAX_WAIT)
        self._standing_by.discard(slots)

    def cut_short(self, slots: Slots) -> None:
        """Make the queue's wait due, if it has one. The next refusal then does not count as a lost start."""
        if slots in self.ends:
            self.ends[slots] = -inf
            self._next_starts.pop(slots, None)

    def note_ended_call(self, slots: Slots) -> None:
        """Compete again if this worker was full, or look for an unused start if the one with the starts may be."""
        if slots.used + 1 == slots.concurrency:  # It could not ask, so it has not lost the starts that others took.
            self._next_starts.pop(slots, None)
        if slots in self._standing_by and slots.workers_for_rate > 1:
            self.ends[slots] = -inf  # The call that writes the result asks too. A refusal begins another standby.
            if 2 * slots.used >= slots.concurrency:  # Only busy workers compete, so the calls collect in a few.
                self._next_starts.pop(slots, None)

    def take_due(self, now: float) -> list[Slots]:
        """End the waits that are due, and return their queues."""
        due = [slots for slots, end in self.ends.items() if end <= now]
        for slots in due:
            slots.waits_for_rate = False
            del self.ends[slots]
            self._standing_by.discard(slots)
        return due


def _most_skipped(slots: Slots, rivals: int) -> int:
    """Return the longest standby, in starts."""
    needed = slots.workers_for_rate
    if needed <= 1:
        return MAX_SKIPPED_PER_RIVAL * rivals
    # Only workers with free slots can take over, and the one with the starts is full after `concurrency` of them.
    free_rivals = max(rivals + 1 - needed, 0) if needed < inf else rivals
    return int(min(MAX_SKIPPED_PER_RIVAL, slots.concurrency) * free_rivals)
