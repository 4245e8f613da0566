"""Count a process's jobs, and present them as its producers and consumers in the `tenure_channels_*` metrics."""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Final, final

import attrs
import trio

from actors.mq import ConsumerSnapshot, FeedSnapshot, ProducerSnapshot
from leases import LeasesError

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._job_table._protocol import JobStore
    from actors._job_table._values import QueueRecord
    from actors.mq import ChannelClient

# All in seconds.
BACKLOG_DELAY: Final = 1.0
BACKLOG_INTERVAL: Final = 5.0
"""Counting reads every unfinished job, so a count that takes over a hundredth of this is repeated less often."""
SCRAPED_WITHIN: Final = 300.0


@attrs.define(eq=False)
class QueueCounts:
    """The totals of one queue in this process, and from `enqueueing` on its current numbers."""

    queue: str
    put: int = 0
    put_bytes: int = 0
    got: int = 0
    succeeded: int = 0
    failed: int = 0
    dead: int = 0
    enqueueing: int = 0
    claims: int = 0


@attrs.define(eq=False)
class _Endpoint:
    snapshot: Callable[[], ProducerSnapshot | ConsumerSnapshot]
    is_closed: bool = False
    on_closed: Callable[[], None] = lambda: None


@final
class Counters:
    """The counts of all queues of a running app."""

    def __init__(self, client: ChannelClient) -> None:
        self._figures = client.figures
        self._queues: dict[str, QueueCounts] = {}
        self._unreported: dict[str, int] = {}
        self._has_finished = trio.Event()
        self._backlogs: dict[str, QueueRecord] = {}
        self._backlogs_wanted = trio.Event()
        self._scraped_at = -inf

    def of(self, queue: str) -> QueueCounts:
        """Return the counts of a queue, which has a producer in the metrics from now on."""
        if (counts := self._queues.get(queue)) is None:
            self._queues[queue] = counts = new = QueueCounts(queue)
            self._figures.follow(
                _Endpoint(lambda: ProducerSnapshot(0, queue, new.put, new.put_bytes, new.enqueueing, None))
            )
        return counts

    def add_consumer(self, queue: str) -> None:
        """Report that this process serves a queue."""
        counts = self.of(queue)
        self._figures.follow(_Endpoint(lambda: self._consumer(counts)))

    def finished(self, counts: QueueCounts, *, has_succeeded: bool) -> None:
        """Count a job that has succeeded or failed permanently."""
        counts.succeeded += has_succeeded
        counts.dead += not has_succeeded
        if not self._unreported:
            self._has_finished.set()
        self._unreported[counts.queue] = self._unreported.get(counts.queue, 0) + 1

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

    def _consumer(self, counts: QueueCounts) -> ConsumerSnapshot:
        """Its backlog is an equal share of the waiting jobs, so that the sum over all workers is the whole queue."""
        backlog, size, oldest = counts.claims, 0, None
        if trio.lowlevel.in_trio_run():
            self._scraped_at = trio.current_time()
            self.note_backlog()
        if (record := self._backlogs.get(counts.queue)) is not None:
            backlog += -(-(record.waiting + record.scheduled) // max(1, len(record.workers)))
            size, oldest = record.size // max(1, len(record.workers)), record.oldest
        feed = FeedSnapshot("", backlog, size, counts.claims, oldest)
        return ConsumerSnapshot(
            channel=0,
            name=counts.queue,
            got=counts.got,
            acked=counts.succeeded,
            failed=counts.failed,
            expired=0,
            dead=counts.dead,
            in_hand=counts.claims,
            feeds=(feed,),
            set_aside={},
            closed=None,
        )
