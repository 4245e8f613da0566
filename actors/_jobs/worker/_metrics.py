"""Count a process's jobs for its heartbeat, and for the `tenure_channels_*` metrics."""

from collections.abc import Callable
from contextlib import suppress
from math import ceil, inf
from typing import Final, final

import attrs
import trio

from actors._queue_metrics import ChannelCounters
from leases import LeasesError
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._jobs.table._values import QueueRecord

# All in seconds.
BACKLOG_DELAY: Final = 1.0
BACKLOG_INTERVAL: Final = 5.0
"""Counting reads every unfinished job, so a count that takes over a hundredth of this is repeated less often."""
SCRAPED_WITHIN: Final = 300.0


@final
class Counters:
    """The counts of all queues of a running app."""

    def __init__(self) -> None:
        self._queues: dict[str, ChannelCounters] = {}
        self._unreported: dict[str, int] = {}
        self._has_finished = trio.Event()
        self._backlogs: dict[str, QueueRecord] = {}
        self._backlogs_wanted = trio.Event()
        self._scraped_at = -inf

    def of(self, queue: str) -> ChannelCounters:
        """Return the counts of a queue, which is in the metrics from now on. `in_hand` is the number of its claims."""
        if (counts := self._queues.get(queue)) is None:
            self._queues[queue] = counts = ChannelCounters(producers=1)
        return counts

    def finished(self, queue: str, *, has_succeeded: bool) -> None:
        """Count a job that has succeeded or failed permanently."""
        counts = self._queues[queue]
        counts.done += has_succeeded
        counts.dead += not has_succeeded
        if not self._unreported:
            self._has_finished.set()
        self._unreported[queue] = self._unreported.get(queue, 0) + 1

    async def wait_for_finished(self) -> None:
        """Wait until `take_finished` has something to return."""
        await self._has_finished.wait()

    def take_finished(self) -> dict[str, int]:
        """Return the jobs that have finished since the last call, by queue."""
        finished, self._unreported = self._unreported, {}
        if finished:
            self._has_finished = trio.Event()
        return finished

    def note_backlog(self) -> None:
        """Record that a queue has more jobs than this process has slots."""
        if not self._backlogs_wanted.is_set():
            self._backlogs_wanted.set()

    async def read_backlogs(self, jobs: JobStore, has_backlog: Callable[[], bool]) -> None:
        """Until cancelled, count the queues while jobs are waiting or the metrics are being scraped."""
        while True:
            await self._backlogs_wanted.wait()
            await trio.sleep(BACKLOG_DELAY)
            while has_backlog() or trio.current_time() < self._scraped_at + SCRAPED_WITHIN:
                began = trio.current_time()
                with suppress(LeasesError):  # The heartbeat reports an outage.
                    self._backlogs = {each.name: each for each in await jobs.queues()}
                await trio.sleep(min(SCRAPED_WITHIN, max(BACKLOG_INTERVAL, 100 * (trio.current_time() - began))))
            self._backlogs, self._backlogs_wanted = {}, trio.Event()

    def channels(self) -> dict[str, ChannelCounters]:
        """Return the values for a scrape, by queue."""
        if trio.lowlevel.in_trio_run() and any(each.consumers for each in self._queues.values()):
            self._scraped_at = trio.current_time()
            self.note_backlog()
        return {queue: self._values(queue, counts) for queue, counts in self._queues.items()}

    def _values(self, queue: str, counts: ChannelCounters) -> ChannelCounters:
        values = attrs.evolve(counts, messages=counts.in_hand)
        if counts.consumers and (record := self._backlogs.get(queue)) is not None:
            # Each worker reports an equal share of the waiting jobs, so that their sum is the whole queue.
            workers = max(1, len(record.workers))
            values.messages += ceil((record.waiting + record.scheduled) / workers)
            values.size, values.oldest = record.size // workers, max(0.0, record.oldest or 0.0)
        return values
