"""Copy the queues of the job table.

Invariants: no job of a copy runs before all copies are verified, and no job is copied twice, however often the command
is killed or repeated and whatever has run in the target since.

Design: the jobs are written as held rows, which no worker claims, in numbered parts that fit in memory. A permanent
`QueueMarker` in the target records the checksum of the source. Until it says that the copy is verified, the next run
deletes the held rows and starts again. From then on, the next run only releases those that are left.

Rejected: inserting runnable rows and relying on their ids. A worker would start on half of a copy, and an id stops
protecting once its finished row is purged.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from hashlib import sha256
from itertools import count
from math import isclose
from typing import Final

import attrs
import msgspec
import trio

from actors._jobs.table._open import open_job_store
from actors._jobs.table._transfers import imported_rows, unexported_rows
from actors._jobs.table._values import UNFINISHED, WORKER_TTL, QueueDeclaration, QueueRecord, State, StoredJob
from actors.mq._channel._keys import name_key
from actors.mq._job_queues._conversion import QUEUE_ID_BASE, copy_marker_key
from leases import NO_LEASE, Compare, Delete, Put, RecordDamaged
from lifecycle._util._struct import Struct, replace
lazy from actors._jobs.table._protocol import JobStore
lazy from leases import CoordinationStore

from ._finished import copy_finished, end_cancelled
from ._source import POLL_INTERVAL, CopyFailed

_PAGE: Final = 1000
_PART_JOBS: Final = 20_000
_PART_BYTES: Final = 16 * 1024**2
"""A part ends with the page that brings it to either limit. Finding one reads all held rows, so parts are large."""


class QueueMarker(Struct, frozen=True):
    """The `SourceQueue.checksum` of a copy, as JSON."""

    checksum: str
    is_verified: bool = False


@attrs.define
class SourceQueue:
    """A queue as it was before the copy began. `checksum` covers its jobs and settings."""

    app: str
    store: CoordinationStore
    table: JobStore
    record: QueueRecord
    checksum: str = ""
    held: Sequence[StoredJob] = ()
    """The rows of an interrupted transfer whose jobs are not in the channel, which is copied with the others."""

    @property
    def name(self) -> tuple[str, str]:
        return self.app, self.record.name

    @property
    def label(self) -> str:
        return f"queue {self.record.name!r} of app {self.app!r}"

    @property
    def unfinished(self) -> int:
        return self.record.unfinished + sum(job.state != State.FAILED for job in self.held)

    @property
    def failed(self) -> int:
        return self.record.failed + sum(job.state == State.FAILED for job in self.held)

    async def read(self, on_page: Callable[[list[StoredJob]], Awaitable[None]] | None = None) -> str:
        """Pass on all jobs, and return the current checksum."""
        digest = sha256()
        for now in await self.table.queues(self.record.name):
            digest.update(ascii((now.capacity, now.max_running, now.max_failed, now.settings)).encode())

        async def add(page: list[StoredJob]) -> None:
            for job in page:
                digest.update(ascii((job.id, job.state == State.FAILED, job.at, job.failures, job.crashes)).encode())
            if on_page is not None:
                await on_page(page)

        place = self.store, self.table, *self.name
        self.held = [held.job for held in await imported_rows(*place) + await unexported_rows(*place)]
        if self.held:
            await add(self.held)
        for state in (*UNFINISHED, State.FAILED):
            last = None
            while page := await self.table.page(self.record.name, state, _PAGE, last):
                await add(page)
                last = page[-1]
        return digest.hexdigest()

    def check_unchanged(self, checksum: str) -> None:
        """Raise `CopyFailed` unless it still has this checksum."""
        if checksum != self.checksum:
            raise CopyFailed(f"{self.label} changed during the copy; stop the application and run the command again")


async def list_queues(store: CoordinationStore, app: str | None, name: str | None = None) -> list[SourceQueue]:
    """Return the queues of all apps, of one, or its queue with one name. They have no checksum yet."""
    found = list[SourceQueue]()
    if (first := await open_job_store(store, app or "", create=False)) is not None:
        for each in await first.apps() if app is None else [app]:
            if (table := await open_job_store(store, each, create=False)) is not None:
                found += [SourceQueue(each, store, table, record) for record in await table.queues(name)]
    return found


async def read_queues(queues: Sequence[SourceQueue], report: Callable[[str], None]) -> None:
    """End the cancelled jobs of dead workers, and compute the checksums.

    Raises `CopyFailed` if a worker is running, or if a queue is itself an unfinished copy.
    """
    await _check_stopped(queues, report)
    for queue in queues:
        if await queue.table.held(_part(*queue.name, 0)):
            raise CopyFailed(f"{queue.label} is an unfinished copy; first repeat the command that was copying it")
    ended = [await end_cancelled(queue.table, queue.record.name, report) for queue in queues if queue.record.running]
    for queue in queues:
        if any(ended):
            queue.record = next(iter(await queue.table.queues(queue.record.name)), queue.record)
        queue.checksum = await queue.read()


async def _check_stopped(queues: Sequence[SourceQueue], report: Callable[[str], None]) -> None:
    """Raise `CopyFailed` at a heartbeat. A killed worker's row stays, and counts as dead after half of its TTL."""
    beats: dict[int, float] = {}
    deadline = trio.current_time() + WORKER_TTL / 2
    while served := [queue for queue in queues if queue.record.workers]:
        if not beats:
            report(f"Some queues have workers. Waiting up to {WORKER_TTL / 2:.0f} s to see whether they are running.")
        for queue in served:
            if any(beats.setdefault(each.id, each.beat) != each.beat for each in queue.record.workers):
                raise CopyFailed(f"{queue.label} is in use; stop all processes of the application first")
        if trio.current_time() >= deadline:
            return
        await trio.sleep(4 * POLL_INTERVAL)
        for app, table in {queue.app: queue.table for queue in served}.items():
            records = {(app, record.name): record for record in await table.queues()}
            for queue in served:
                queue.record = records.get(queue.name, queue.record)


async def plan_queues(queues: Sequence[SourceQueue], target: CoordinationStore) -> list[QueueCopy]:
    """Return the copies to make, and create the target's job tables if there are any. Raises `CopyFailed`."""
    copies = list[QueueCopy]()
    for queue in queues:
        if (table := await open_job_store(target, queue.app)) is not None:
            copies.append(QueueCopy(queue, target, table))
        elif queue.unfinished or queue.failed:
            raise CopyFailed(
                f"{queue.label} has jobs, and {target.uid} has no job table; first turn them into channel messages "
                "with `tenure migrate SOURCE --jobs-to-channels`"
            )
    return copies


class QueueCopy:
    """The copy of `source` in `table`, which is in the database of `store`."""

    def __init__(self, source: SourceQueue, store: CoordinationStore, table: JobStore) -> None:
        self.source: SourceQueue = source
        self.name: tuple[str, str | None] = source.name
        self.id: int = 0
        """The id under which it appears as a channel, once it is published."""
        self.existed: bool = False
        """Whether an earlier run has already verified it."""
        self._name = source.record.name
        self._store = store
        self._table = table
        self._key = copy_marker_key(source.app, self._name)
        self._revision = 0  # of the marker
        self._token = 0

    async def check(self, *, has_channel: bool) -> None:
        """Look for an earlier copy, and raise `CopyFailed` if another queue or channel is in the way. Writes nothing.

        `has_channel` says whether a real channel of this name is copied too, and so makes its own check.
        """
        marker, found = None, await self._table.queues(self._name)
        if (item := await self._store.get(self._key)) is not None:
            try:
                marker, self._revision = msgspec.json.decode(item.value, type=QueueMarker), item.mod_revision
            except msgspec.MsgspecError as error:
                raise RecordDamaged(self._store.uid, item.key, "it is not a valid record of a copy") from error
        if found and marker == QueueMarker(self.source.checksum, is_verified=True):
            self.existed = True
            return
        is_taken = bool(found) and (marker is None or marker.is_verified or _is_used(found[0]))
        if is_taken or (not has_channel and await self._store.get(name_key(self.source.app, self._name))):
            raise CopyFailed(
                f"the target already has {self.source.label}; delete it there with --delete, or copy the others by name"
            )

    async def fill(self) -> None:
        """Replace the held rows of an earlier run with the source's jobs, read them back, and add finished ones."""
        record, numbers, part, size = self.source.record, count(), list["StoredJob"](), 0
        self._token = await self._mark(is_verified=False)
        await self._drop_parts(self._token)
        await self._table.delete(self._name)  # An earlier run may have left other settings.
        await self._table.declare([QueueDeclaration(self._name, record.capacity, record.max_running, is_served=False)])
        await self._table.configure(self._name, max_failed=record.max_failed, settings=record.settings or None)
        if any(each.is_paused for each in await self.source.table.control.overview(self._name, with_counts=False)):
            await self._table.control.set_paused(self._name, record.capacity, is_paused=True)
        current = self._part(next(numbers))

        async def hold(page: list[StoredJob]) -> None:
            nonlocal current, size
            jobs = [replace(job, state=State.READY) if job.state == State.RUNNING else job for job in page]
            await self._table.hold(jobs, record.capacity, current, self._token)
            part.extend(jobs)
            size += sum(len(job.arguments) + sum(len(one.traceback) for one in job.attempts) for job in jobs)
            if len(part) >= _PART_JOBS or size >= _PART_BYTES:
                await self._verify(current, part)
                current, size = self._part(next(numbers)), 0
                part.clear()

        self.source.check_unchanged(await self.source.read(hold))
        await self._verify(current, part)
        await copy_finished(self.source.table, self._table, self._name)

    async def publish(self) -> None:
        """Record that the copy is verified, and release its jobs, or those that an earlier run has left."""
        if not self.existed:
            await self._mark(is_verified=True)
        # Releasing from the last part to the first leaves no gap in their numbers.
        for part in reversed(await self._parts()):
            ids = [held.job.id for held in await self._table.held(part)]
            for start in range(0, len(ids), _PAGE):
                await self._table.release_held(ids[start : start + _PAGE])
        self.id = QUEUE_ID_BASE + (await self._table.queue_ids()).get(self._name, 0)

    async def abandon(self) -> None:
        """Delete the copy, unless it was verified or another run has taken over."""
        if not self._token:
            return
        # Changing the marker fences a verification that is still in flight.
        fence = Put(self._key, msgspec.json.encode(QueueMarker("")), lease=NO_LEASE)
        if (result := await self._store.transact([Compare.unmodified(self._key, self._token)], [fence])).succeeded:
            await self._drop_parts(result.revision)
            if not any(map(_is_used, await self._table.queues(self._name))):
                await self._table.delete(self._name)
            await self._store.transact([Compare.unmodified(self._key, result.revision)], [Delete(self._key)])

    def _part(self, number: int) -> str:
        return _part(*self.source.name, number)

    async def _parts(self) -> list[str]:
        found = list[str]()
        while await self._table.held(part := self._part(len(found))):
            found.append(part)
        return found

    async def _drop_parts(self, below: int) -> None:
        for part in reversed(await self._parts()):
            await self._table.drop_held(part, below)

    async def _mark(self, *, is_verified: bool) -> int:
        """Write the marker, unless another run has, and return its revision."""
        put = Put(self._key, msgspec.json.encode(QueueMarker(self.source.checksum, is_verified)), lease=NO_LEASE)
        result = await self._store.transact([Compare.unmodified(self._key, self._revision)], [put])
        if not result.succeeded:
            raise CopyFailed(
                f"another process copied or deleted {self.source.label} in the target during the copy; stop it and "
                "run the command again"
            )
        self._revision = result.revision
        return result.revision

    async def _verify(self, part: str, jobs: Sequence[StoredJob]) -> None:
        found = {held.job.id: held.job for held in await self._table.held(part)}
        for job in jobs:
            if (copy := found.get(job.id)) is None or not _is_same(job, copy):
                raise CopyFailed(
                    f"the copy of {self.source.label} lacks the job {job.id}, or it differs; check that the target "
                    "has no earlier job with this id, and run the command again"
                )


def _part(app: str, queue: str, number: int) -> str:
    """Return the `source` of the held rows in one part of a copy."""
    return f"{copy_marker_key(app, queue)}/{number}"


def _is_used(queue: QueueRecord) -> bool:
    return any((queue.unfinished, queue.failed, queue.finished, queue.workers))


def _is_same(job: StoredJob, copy: StoredJob) -> bool:
    """Compare two rows, except for the rounding of times and what depends on the target's clock and other jobs."""
    times = {name: getattr(job, name) for name in ("at", "enqueued_at", "scheduled_at")}
    return (
        all(isclose(time, getattr(copy, name), rel_tol=0, abs_tol=0.001) for name, time in times.items())
        and (job.state == State.FAILED) == (copy.state == State.FAILED)
        and replace(copy, state=job.state, holds=job.holds, **times) == job
    )
