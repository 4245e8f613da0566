"""Insert the jobs of a running app.

Concurrent callers share one INSERT, which one of them sends, so a lone caller needs no other task. If that one is
cancelled, another sends the rest again. Repeating an insert is harmless, because a job's id exists only once.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial
from typing import Final, final

import attrs
import trio

from actors._jobs._queues import ENQUEUE_TIMEOUT, EnqueueRetry, JobQueues, JobRequest
from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import Inserted, NewJob, QueueDeclaration
from leases import LeasesError
lazy from actors._jobs.registry._definition import JobDefinition, Registry
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._store_context import StoreContext

from ._metrics import Counters

MAX_BATCH: Final = 500
MAX_BATCH_BYTES: Final = 1_000_000


@final
@attrs.define(eq=False)
class _Entry:
    """One caller's job. `result` is whether it was stored, or the error of the insert."""

    row: NewJob
    retry: EnqueueRetry
    deadline: float
    result: bool | LeasesError | None = None


@final
class Enqueuer(JobQueues):
    """The queues of an app in the job table. `on_stored` gets the hints for this process's own fetcher.

    `jobs` is None if the app has started without jobs on a store without tables. A job can still be registered later.
    """

    def __init__(self, stores: StoreContext, jobs: JobStore | None, registry: Registry) -> None:
        super().__init__(stores)
        self.on_stored: Callable[[str | None], None] = lambda _: None
        self._jobs = jobs
        self._registry = registry
        self.counters: Counters = Counters()
        self._uid = stores.control.uid
        self._pending: dict[_Entry, None] = {}
        self._sending: trio.Event | None = None
        self._sender_deadline = 0.0
        self._has_company = False
        self._turns = defaultdict[str, trio.Lock](trio.Lock)
        """Only one caller at a time polls a full queue, and later ones wait behind it."""

    async def enqueue(self, request: JobRequest, within: float = ENQUEUE_TIMEOUT) -> None:
        retry, counts = EnqueueRetry([request], self._registry, self._uid), self.counters.of(request.channel)
        row = request.row(self._registry, self.stores.clock.now() if request.delay else 0.0)
        entry, turn = _Entry(row, retry, trio.current_time() + within), self._turns[request.channel]
        counts.waiting += 1
        try:
            if not (is_behind := turn.locked()):
                # A sender that times out first wakes this caller in time, which saves it a cancel scope of its own.
                self._pending[entry] = None
                while entry.result is None and self._sending is not None and self._sender_deadline <= entry.deadline:
                    await self._sending.wait()
                if entry.result is True:
                    return
            with trio.move_on_at(entry.deadline):
                if not is_behind and await self._store(entry):
                    return
                retry.refused(request.channel)
                async with turn:
                    await retry.run(partial(self._insert_alone, request), trio.sleep, self.stores.random)
                    return
        finally:
            self._pending.pop(entry, None)
            counts.waiting -= 1
        raise retry.timed_out() from retry.error

    async def enqueue_all(self, requests: Sequence[JobRequest]) -> list[str]:
        retry, counts = EnqueueRetry(requests, self._registry, self._uid), self.counters.of(requests[0].channel)
        counts.waiting += 1
        try:
            with trio.move_on_after(ENQUEUE_TIMEOUT):
                return await retry.run(partial(self._insert_all, requests), trio.sleep, self.stores.random)
        finally:
            counts.waiting -= 1
        raise retry.timed_out() from retry.error

    async def unfinished(self, job: JobDefinition) -> tuple[int, float | None]:
        jobs = self._jobs or await self._create_table()
        for queue in await jobs.queues(job.channel):
            return queue.unfinished, queue.oldest
        # An operator has deleted the queue. An insert would create it without its limit on running jobs.
        await jobs.declare([QueueDeclaration(job.channel, job.capacity, job.concurrency, is_served=True)])
        return 0, None

    async def is_paused(self, job: JobDefinition) -> bool:
        jobs = self._jobs or await self._create_table()
        return any(queue.is_paused for queue in await jobs.control.overview(job.channel, with_counts=False))

    async def _create_table(self) -> JobStore:
        self._jobs = await open_job_store(self.stores.control, self._registry.name)
        assert self._jobs is not None
        return self._jobs

    async def _insert_alone(self, request: JobRequest) -> Inserted:
        is_refused = await self._insert([request.row(self._registry, self.stores.clock.now())])
        return Inserted([], request.channel) if is_refused else Inserted([request.id])

    async def _insert_all(self, requests: Sequence[JobRequest]) -> Inserted:
        now = self.stores.clock.now()
        jobs = self._jobs or await self._create_table()
        inserted = await jobs.insert_all(rows := [each.row(self._registry, now) for each in requests])
        if not inserted.full_queue:
            self._report(row for row, id in zip(rows, inserted.ids, strict=True) if row.id == id)
        return inserted

    async def _store(self, entry: _Entry) -> bool:
        """Return whether the queue had room, retrying through outages with other callers. Raises `EnqueueFailed`."""
        while True:
            await self._send_with_others(entry)
            result, entry.result = entry.result, None
            if not isinstance(result, LeasesError):
                return bool(result)
            entry.retry.failed(result)
            await trio.sleep(entry.retry.next_delay(self.stores.random))

    async def _send_with_others(self, entry: _Entry) -> None:
        self._pending[entry] = None
        try:
            while entry.result is None:
                if self._sending is not None:
                    await self._sending.wait()
                    continue
                self._sending = sending = trio.Event()
                self._sender_deadline = entry.deadline
                try:
                    if self._has_company:  # The callers of the last batch may be about to add more.
                        await trio.lowlevel.checkpoint()
                        await trio.lowlevel.checkpoint()
                    await self._send(_next_batch(self._pending))
                    self._has_company = len(self._pending) > 1
                finally:
                    self._sending = None
                    sending.set()
        finally:
            del self._pending[entry]

    async def _send(self, batch: Sequence[_Entry]) -> None:
        doubts = [each.retry.may_be_stored for each in batch]
        for each in batch:  # A caller that times out during the call cannot know its outcome.
            each.retry.may_be_stored = True
        failure: LeasesError | None = None
        refused: Collection[str] = ()
        try:
            refused = await self._insert([each.row for each in batch])
        except LeasesError as error:
            failure = error
        for each, doubt in zip(batch, doubts, strict=True):
            each.retry.may_be_stored, each.result = doubt, failure or each.row.id not in refused

    async def _insert(self, rows: Sequence[NewJob]) -> Collection[str]:
        jobs = self._jobs or await self._create_table()
        refused = await jobs.insert(rows)
        self._report([row for row in rows if row.id not in refused] if refused else rows)
        return refused

    def _report(self, stored: Iterable[NewJob]) -> None:
        for row in stored:
            self.count(row)
            self.on_stored(row.due_hint)

    def count(self, stored: NewJob) -> None:
        """Add a job to the metrics."""
        counts = self.counters.of(stored.queue)
        counts.put += 1
        counts.put_size += len(stored.arguments)


def _next_batch(pending: Iterable[_Entry]) -> list[_Entry]:
    """Return the first entries without a result, as many as one insert takes."""
    batch: list[_Entry] = []
    size = 0
    for each in pending:
        if each.result is None:
            size += len(each.row.arguments)
            if batch and (size > MAX_BATCH_BYTES or len(batch) == MAX_BATCH):
                break
            batch.append(each)
    return batch
