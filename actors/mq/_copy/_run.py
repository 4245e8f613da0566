"""The steps of a copy, in order.

Id counters are carried over too, so that the target never repeats an id that the source has issued.
"""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

import trio

from actors.mq._channel._keys import ids_name
from actors.mq._channel._limits import PrefixScan
from leases import NO_LEASE, Compare, LeasesError, Put, open_payloads, open_store
from leases._ids._counter import CounterLocation, IdCounter, counter_key
from lifecycle._util._background import running

from ._source import CopyFailed, Stores, check_stopped, check_unchanged, list_channels, read_channel
from ._target import ChannelCopy, find_markers

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence
    from contextlib import AbstractAsyncContextManager

    from leases import CoordinationStore, KeyValue

_CLEANUP_TIMEOUT: Final = 10.0

_MAX_ATTEMPTS: Final = 32


@asynccontextmanager
async def open_stores(control: str | CoordinationStore, payload: str | None) -> AsyncGenerator[Stores]:
    """Open a pair of stores as `open_channels` does."""
    async with open_store(control) as store, open_payloads(payload or store, min_ttl=store.limits.min_ttl) as payloads:
        yield Stores(store, payloads)


async def copy_channels(
    source: Stores,
    opening_target: AbstractAsyncContextManager[Stores],
    cluster: str | None,
    channel: int | None,
    report: Callable[[str], None],
) -> tuple[list[ChannelCopy], list[str]]:
    """Copy the channels of all clusters, of one `cluster`, or its one `channel`. Return them and the counters' keys.

    A copy of all clusters includes all id counters. The target is opened only once the source has passed its checks.
    No channel is published before all are verified. After an error or a cancellation it is safe to call again.

    Raises CopyFailed and store errors.
    """
    counters, listed = await read_counters(source.control), await list_channels(source.control, cluster)
    found = [await read_channel(source, *one) for one in listed if channel in (None, one[1])]
    channels = [one for one in found if one is not None]
    await check_stopped(source.control, channels, report)
    wanted = dict(counters) if cluster is None else {}
    for one in channels:
        key = counter_key(ids_name(one.cluster))
        wanted[key] = max(wanted.get(key, 0), counters.get(key, 0), one.snapshot.id)

    async with opening_target as target:
        copies = [ChannelCopy(one, target) for one in channels]
        markers = {name: await find_markers(target.control, name) for name in sorted({c.cluster for c in channels})}
        for copy in copies:
            await copy.check(markers[copy.source.cluster])
        for key, last in wanted.items():
            await raise_counter(target.control, key, last)
        new = [copy for copy in copies if not copy.existed]
        async with _staging(new):
            for copy in new:
                await copy.begin()
                await copy.fill(source)
                await copy.verify()
            for one in channels:
                await check_unchanged(source, one)
            has_new = channel is None and not set(await list_channels(source.control, cluster)) <= set(listed)
            if has_new or (cluster is None and await read_counters(source.control) != counters):
                raise CopyFailed("the source changed during the copy; stop the application and run the command again")
            for copy in new:
                await copy.renew()
                await copy.publish()
    return copies, list(wanted)


@asynccontextmanager
async def _staging(copies: Sequence[ChannelCopy]) -> AsyncGenerator[None]:
    """Keep the copies alive during the block, and delete the unpublished ones if it fails."""
    try:
        async with running(*(copy.keep_alive for copy in copies)):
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
