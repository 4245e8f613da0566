"""The steps of a copy, in order.

Id counters are carried over too, so that the target never repeats an id that the source has issued.
"""

import re
from collections.abc import AsyncGenerator, Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final, NamedTuple

import trio

from actors.mq._channel._keys import ids_name
from actors.mq._channel._limits import PrefixScan
from actors.mq._job_queues._conversion import CRON_PREFIX
from actors.mq._job_queues._directory import ChannelDirectory
from actors.mq._stats._inspector import list_channels
from leases import NO_LEASE, Compare, CoordinationStore, KeyValue, LeasesError, Put, open_payloads, open_store
from leases._ids._counter import CounterLocation, IdCounter, counter_key
from lifecycle._util._background import running
from lifecycle._util._wall_clock import WallClock

from ._queues import QueueCopy, SourceQueue, list_queues, plan_queues, read_queues
from ._source import CopyFailed, SourceChannel, Stores, check_stopped, check_unchanged, read_channel
from ._target import ChannelCopy, find_markers

_CLEANUP_TIMEOUT: Final = 10.0

_MAX_ATTEMPTS: Final = 32

_RECORD_KEY: Final = re.compile(r"apps/([^/]+)/schedules/([^/]+)")


@asynccontextmanager
async def open_stores(control: str | CoordinationStore, payload: str | None) -> AsyncGenerator[Stores]:
    """Open a pair of stores as `open_channels` does."""
    async with open_store(control) as store, open_payloads(payload or store, min_ttl=store.limits.min_ttl) as payloads:
        yield Stores(store, payloads)


class Copied(NamedTuple):
    """The result of a copy. `counters` and `schedules` are keys."""

    channels: list[ChannelCopy]
    queues: list[QueueCopy]
    counters: list[str]
    schedules: list[str]


class _Contents(NamedTuple):
    """What the source held when the copy began."""

    cluster: str | None
    """The cluster to copy, or None for all."""
    name: str | None
    """The name of the channel or queue to copy, which is empty if it has none, or None for all."""
    listed: list[tuple[str, int]]
    """The cluster and the id of each listed channel, including those that are not copied."""
    channels: list[SourceChannel]
    queues: list[SourceQueue]
    counters: dict[str, int]
    schedules: dict[str, bytes]


async def copy_channels(
    source: Stores,
    opening_target: AbstractAsyncContextManager[Stores],
    cluster: str | None,
    channel: int | None,
    report: Callable[[str], None],
) -> Copied:
    """Copy the channels, job queues and cron records of all clusters, of one `cluster`, or of its one `channel`.

    A copy of all clusters includes all id counters. The target is opened only once the source has passed its checks.
    Nothing is published before all is verified. After an error or a cancellation it is safe to call again.

    Raises `CopyFailed` and store errors.
    """
    contents = await _read_source(source, cluster, channel, report)
    counters = _counters_to_raise(contents)
    async with opening_target as target:
        copies = [ChannelCopy(one, target) for one in contents.channels]
        queue_copies = await plan_queues(contents.queues, target.control)
        await _check_target(target.control, copies, queue_copies)
        for key, last in counters.items():
            await raise_counter(target.control, key, last)

        new = [copy for copy in copies if not copy.existed]
        new_queues = [copy for copy in queue_copies if not copy.existed]
        staged: list[ChannelCopy | QueueCopy] = [*new, *new_queues]
        async with _staging(staged):
            for copy in new:
                await copy.begin()
                await copy.fill(source)
                await copy.verify()
            for queue_copy in new_queues:
                await queue_copy.fill()

            await _check_source(source, contents)

            await write_schedules(target.control, contents.schedules, {copy.name for copy in staged})
            for copy in new:
                await copy.renew()
                await copy.publish()
            for queue_copy in queue_copies:
                await queue_copy.publish()
    return Copied(copies, queue_copies, list(counters), list(contents.schedules))


async def _read_source(
    source: Stores, cluster: str | None, channel: int | None, report: Callable[[str], None]
) -> _Contents:
    """Read what is to be copied. Raises `CopyFailed` if it is in use."""
    counters = await read_counters(source.control)
    listed = await list_channels(source.control, cluster)
    name = None
    if channel is not None:
        directory = ChannelDirectory(source.control, cluster or "default", WallClock.of_run().now)
        name = (await directory.channel(channel)).name or ""
        # The id may be that of a job queue. A channel of the same name is then copied with it.
        if (same_name := await directory.queue(channel)) is not None and same_name.channel is not None:
            channel = same_name.channel
    found = [await read_channel(source, *one) for one in listed if channel in (None, one[1])]
    channels = [one for one in found if one is not None]
    queues = await list_queues(source.control, cluster, name)
    await check_stopped(source.control, channels, report)
    await read_queues(queues, report)
    schedules = await read_schedules(source.control, cluster, name)
    return _Contents(cluster, name, listed, channels, queues, counters, schedules)


def _counters_to_raise(contents: _Contents) -> dict[str, int]:
    """Return the least value that each counter must have in the target, by key."""
    wanted = dict(contents.counters) if contents.cluster is None else {}
    for one in contents.channels:
        key = counter_key(ids_name(one.cluster))
        wanted[key] = max(wanted.get(key, 0), contents.counters.get(key, 0), one.snapshot.id)
    return wanted


async def _check_source(source: Stores, contents: _Contents) -> None:
    """Raise `CopyFailed` if the source has changed since `contents` was read.

    The copy would lack the change.
    """
    for one in contents.channels:
        await check_unchanged(source, one)
    for queue in contents.queues:
        queue.check_unchanged(await queue.read())
    if await _has_other_changes(source.control, contents):
        raise CopyFailed("the source changed during the copy; stop the application and run the command again")


async def _has_other_changes(store: CoordinationStore, contents: _Contents) -> bool:
    """Return whether there is a new channel, queue or worker heartbeat, or a changed counter or cron record."""
    copies_all_channels = contents.name is None
    if copies_all_channels and set(await list_channels(store, contents.cluster)) - set(contents.listed):
        return True
    copies_all_counters = contents.cluster is None
    if copies_all_counters and await read_counters(store) != contents.counters:
        return True
    if _workers(await list_queues(store, contents.cluster, contents.name)) - _workers(contents.queues):
        return True
    return await read_schedules(store, contents.cluster, contents.name) != contents.schedules


async def _check_target(store: CoordinationStore, copies: Sequence[ChannelCopy], queues: Sequence[QueueCopy]) -> None:
    """Find earlier copies, and raise `CopyFailed` if a channel or a queue is in the way of either kind."""
    clusters = sorted({copy.source.cluster for copy in copies})
    markers = {cluster: await find_markers(store, cluster) for cluster in clusters}
    taken = {queue.name for cluster in clusters for queue in await list_queues(store, cluster)}
    taken -= {queue.name for queue in queues}
    for copy in copies:
        await copy.check(markers[copy.source.cluster], has_queue=copy.name in taken)
    names = {copy.name for copy in copies}
    for queue in queues:
        await queue.check(has_channel=queue.name in names)


def _workers(queues: Sequence[SourceQueue]) -> set[tuple[object, ...]]:
    """Return what gains an element when a queue is created or a worker has a heartbeat."""
    return {(queue.name, worker) for queue in queues for worker in (None, *queue.record.workers)}


@asynccontextmanager
async def _staging(copies: Sequence[ChannelCopy | QueueCopy]) -> AsyncGenerator[None]:
    """Keep the copies alive during the block, and delete the unpublished ones if it fails."""
    try:
        async with running(*(copy.keep_alive for copy in copies if isinstance(copy, ChannelCopy))):
            yield
    except BaseException as failure:
        with trio.move_on_after(_CLEANUP_TIMEOUT, shield=True):
            try:
                for copy in copies:
                    await copy.abandon()
            except LeasesError as error:
                failure.add_note(f"The next run will delete the unfinished copy. This one could not: {error}")
        raise


async def read_counters(store: CoordinationStore) -> dict[str, int]:
    """Return the highest reserved id of each permanent counter, by key. One with a lease ends with its owner."""
    scan, found = PrefixScan(store, "ids/"), dict[str, int]()
    while scan.has_more:
        found |= {item.key: _last(store, item) for item in await scan.next() if item.lease == NO_LEASE}
    return found


async def raise_counter(store: CoordinationStore, key: str, last: int) -> None:
    """Make a counter at least `last`. A running allocator then discards its unused ids."""
    for _ in range(_MAX_ATTEMPTS):
        item = await store.get(key)
        if item is not None and _last(store, item) >= last:
            return
        unchanged = Compare.unmodified(key, 0 if item is None else item.mod_revision)
        if (await store.transact([unchanged], [Put(key, IdCounter(last).pack(), lease=NO_LEASE)])).succeeded:
            return
    raise CopyFailed(f"the counter {key!r} of the target keeps changing; stop the processes that use it")


def _last(store: CoordinationStore, item: KeyValue) -> int:
    return IdCounter.of(CounterLocation(store.uid, item.key, NO_LEASE), item).last


async def read_schedules(store: CoordinationStore, app: str | None, queue: str | None = None) -> dict[str, bytes]:
    """Return the records of all apps, of one, or of its one queue, by key."""
    scan, found = PrefixScan(store, "apps/" if app is None else f"apps/{app}/schedules/"), dict[str, bytes]()
    while scan.has_more:
        for item in await scan.next():
            if item.lease == NO_LEASE and (owner := _queue_of(item.key)) and queue in (None, owner[1]):
                found[item.key] = item.value
    return found


async def write_schedules(
    store: CoordinationStore, records: Mapping[str, bytes], new: Collection[tuple[str, str | None]]
) -> None:
    """Write the records of the `new` queues, which are pairs of an app and a name, and those that are missing.

    The target may have run another schedule since an earlier copy, and an older record would repeat its ticks.
    """
    for key, value in records.items():
        await store.transact([] if _queue_of(key) in new else [Compare.absent(key)], [Put(key, value, lease=NO_LEASE)])


def _queue_of(key: str) -> tuple[str, str] | None:
    match = _RECORD_KEY.fullmatch(key)
    return None if match is None else (match[1], CRON_PREFIX + match[2])
