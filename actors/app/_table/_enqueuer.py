"""Insert the jobs of a running app.

Concurrent callers share one INSERT, which one of them sends, so a lone caller needs no other task. If that one is
cancelled, another sends the rest again. Repeating an insert is harmless, because a job's id exists only once.
"""

from __future__ import annotations

from collections import defaultdict
from itertools import count
from typing import TYPE_CHECKING, Final, final

import trio

from actors._supervision._backoff import Backoff
from actors.app._queues import ENQUEUE_TIMEOUT, PERMANENT_ERRORS, EnqueueOutcome, JobQueues
from leases import LeasesError, StoreClosed

from ._retry import BACKOFF, CallRetry

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Sequence

    from actors.app._queues import JobRequest
    from actors.app._registry._definition import Registry
    from actors.mq import ChannelClient
    from leases._jobs._protocol import JobStore
    from leases._jobs._values import NewJob

    from ._metrics import Counters

MAX_BATCH: Final = 500
MAX_BATCH_BYTES: Final = 1_000_000

FULL_BACKOFF: Final = Backoff(0.01, max=0.5, jitter=0.2)


@final
class _Entry:
    """One caller's job. `result` is whether it was stored, or the error of the insert."""

    __slots__ = ("deadline", "outcome", "result", "row")

    def __init__(self, row: NewJob, outcome: EnqueueOutcome, deadline: float) -> None:
        self.deadline = deadline
        self.row = row
        self.outcome = outcome
        self.result: bool | LeasesError | None = None


@final
class Enqueuer(JobQueues):
    """The queues of an app in the job table. `on_stored` gets the hints for this process's own fetcher."""

    def __init__(self, client: ChannelClient, jobs: JobStore, registry: Registry, counters: Counters) -> None:
        super().__init__(client)
        self.on_stored: Callable[[str | None], None] = lambda _: None
        self._jobs = jobs
        self._registry = registry
        self._counters = counters
        self._stores = client.stores
        self._uid = client.stores.control.uid
        self._pending: dict[_Entry, None] = {}
        self._sending: trio.Event | None = None
        self._sender_deadline = 0.0
        self._has_company = False
        self._turns = defaultdict[str, trio.Lock](trio.Lock)
        """Only one caller at a time polls a full queue, and later ones wait behind it."""

    async def enqueue(self, request: JobRequest, within: float = ENQUEUE_TIMEOUT) -> None:
        outcome, counts = EnqueueOutcome(request, self._uid), self._counters.of(request.channel)
        row = request.row(self._registry, self._stores.clock.now() if request.delay else 0.0)
        entry, turn = _Entry(row, outcome, trio.current_time() + within), self._turns[request.channel]
        counts.enqueueing += 1
        try:
            if not (is_behind := turn.locked()):
                # A sender that times out first wakes this caller in time, which saves it a cancel scope of its own.
                self._pending[entry] = None
                while entry.result is None and self._sending is not None and self._sender_deadline <= entry.deadline:
                    await self._sending.wait()
                if entry.result is True:
                    return
            with trio.move_on_at(entry.deadline):
                if is_behind:
                    outcome.refused()
                elif await self._store(request, entry):
                    return
                async with turn:
                    for tries in count(1):
                        if await self._store(request, entry, is_alone=True):
                            return
                        await trio.sleep(FULL_BACKOFF.delay(tries, self._stores.random))
        finally:
            self._pending.pop(entry, None)
            counts.enqueueing -= 1
        raise outcome.timed_out() from outcome.error

    async def enqueue_all(self, requests: Sequence[JobRequest]) -> list[str]:
        first, tries = requests[0], 0
        outcome, counts = EnqueueOutcome(first, self._uid), self._counters.of(first.channel)
        counts.enqueueing += 1
        try:
            with trio.move_on_after(ENQUEUE_TIMEOUT):
                while (ids := await self._insert_all(requests, outcome)) is None:  # noqa: ASYNC110
                    await trio.sleep(FULL_BACKOFF.delay(tries := tries + 1, self._stores.random))
                return ids
        finally:
            counts.enqueueing -= 1
        raise outcome.timed_out() from outcome.error

    async def _insert_all(self, requests: Sequence[JobRequest], outcome: EnqueueOutcome) -> list[str] | None:
        """Try once, and return the ids, or None to try again."""
        now, doubt = self._stores.clock.now(), outcome.may_be_stored
        rows = [each.row(self._registry, now) for each in requests]
        outcome.may_be_stored = True  # A caller that times out during the call cannot know its outcome.
        try:
            inserted = await self._jobs.insert_all(rows)
        except LeasesError as error:
            outcome.may_be_stored = doubt
            outcome.failed(error)
            return None
        outcome.may_be_stored = doubt
        if inserted.full_queue:
            outcome.batch_refused(requests, inserted.full_queue, self._registry)
            return None
        self._report(row for row, id in zip(rows, inserted.ids, strict=True) if row.id == id)
        return inserted.ids

    async def put_some(self, requests: Sequence[JobRequest]) -> Sequence[int]:
        now, retry, tries = self._stores.clock.now(), CallRetry(self._stores, "enqueue the jobs of entities"), 0
        rows = [each.row(self._registry, now) for each in requests]
        batch = rows[: _batch_length(rows)]
        while True:
            try:
                refused = await self._insert(batch)
            except (*PERMANENT_ERRORS, StoreClosed):
                raise
            except LeasesError as error:
                await retry.wait(error)
                continue
            if stored := [index for index, each in enumerate(batch) if each.id not in refused]:
                return stored
            text = "Jobs of entities are waiting in their outbox, because the queue of %s is full."
            self._stores.warnings.warning(f"{batch[0].queue} full", text, batch[0].queue)
            await trio.sleep(FULL_BACKOFF.delay(tries := tries + 1, self._stores.random))

    async def _store(self, request: JobRequest, entry: _Entry, *, is_alone: bool = False) -> bool:
        """Return whether the queue had room, retrying through outages. Raises `EnqueueFailed`."""
        failures = 0
        while True:
            if request.delay and request.at is not None:  # The delay shrinks while the caller waits.
                entry.row = request.row(self._registry, self._stores.clock.now())
            await (self._send([entry]) if is_alone else self._send_with_others(entry))
            result, entry.result = entry.result, None
            if result is True:
                return True
            if not isinstance(result, LeasesError):
                entry.outcome.refused()
                return False
            entry.outcome.failed(result)
            await trio.sleep(BACKOFF.delay(failures := failures + 1, self._stores.random))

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
                    batch = [each for each in self._pending if each.result is None]
                    await self._send(batch[: _batch_length([each.row for each in batch[:MAX_BATCH]])])
                    self._has_company = len(self._pending) > 1
                finally:
                    self._sending = None
                    sending.set()
        finally:
            del self._pending[entry]

    async def _send(self, batch: Sequence[_Entry]) -> None:
        doubts = [each.outcome.may_be_stored for each in batch]
        for each in batch:  # A caller that times out during the call cannot know its outcome.
            each.outcome.may_be_stored = True
        failure: LeasesError | None = None
        refused: Collection[str] = ()
        try:
            refused = await self._insert([each.row for each in batch])
        except LeasesError as error:
            failure = error
        for each, doubt in zip(batch, doubts, strict=True):
            each.outcome.may_be_stored, each.result = doubt, failure or each.row.id not in refused

    async def _insert(self, rows: Sequence[NewJob]) -> Collection[str]:
        refused = await self._jobs.insert(rows)
        self._report([row for row in rows if row.id not in refused] if refused else rows)
        return refused

    def _report(self, stored: Iterable[NewJob]) -> None:
        for row in stored:
            counts = self._counters.of(row.queue)
            counts.put += 1
            counts.put_bytes += len(row.arguments)
            self.on_stored(None if row.delay else row.queue)


def _batch_length(rows: Sequence[NewJob]) -> int:
    """Return how many of the first rows one insert takes."""
    size = 0
    for index, row in enumerate(rows[:MAX_BATCH]):
        if (size := size + len(row.arguments)) > MAX_BATCH_BYTES and index:
            return index
    return min(len(rows), MAX_BATCH)
