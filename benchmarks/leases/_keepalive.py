"""Renewal throughput of `LeaseManager` on the embedded store and etcd, compared with etcd3-py.

This covers the full path: handles, registry, deadlines and the default transport. Batch size depends on the number of
leases and not on the interval, so the interval is shortened to 0.2 seconds.
"""

from collections.abc import Callable, Generator
from contextlib import AbstractAsyncContextManager, contextmanager
from functools import partial
from typing import Final

import trio

from benchmarks._common._harness import Case, CaseFailed, Stopwatch
from benchmarks.leases._server import LEASE_TTL, EtcdProcess, child, lease_ids, store_case
from leases import CoordinationStore, EtcdStore, KeepaliveSettings, LeaseManager, MemoryStore

RENEWAL_INTERVAL: Final = 0.2
"""Seconds between renewals of a lease."""
TIMEOUT: Final = 60.0
SETTINGS: Final = KeepaliveSettings(cadence=RENEWAL_INTERVAL / LEASE_TTL)


async def _keep(
    watch: Stopwatch, n: int, opened: Callable[[], AbstractAsyncContextManager[CoordinationStore]], *, paced: bool
) -> int:
    """Keep 1,000 leases alive until about `n` renewals have completed."""
    manager = LeaseManager(settings=SETTINGS)
    async with opened() as store, trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        handles = [await manager.register(lease, LEASE_TTL, store, probe=False) for lease in lease_ids()]
        before = manager.snapshot(most=0).renewals  # on a busy machine some are due before the last is registered
        with watch, trio.move_on_after(TIMEOUT):
            while manager.snapshot(most=0).renewals < before + n:  # noqa: ASYNC110 (an event would add overhead)
                await trio.sleep(RENEWAL_INTERVAL)
        found = manager.snapshot(most=0)
        nursery.cancel_scope.cancel()
    done = found.renewals - before
    if found.losses or done < n:
        raise CaseFailed(f"{done} renewals of {len(handles)} leases in {TIMEOUT:g} s, {found.losses} losses")
    if paced:
        watch.wall = 0.0  # renewals are paced, so wall time says nothing about capacity
    return done


class _Embedded(MemoryStore):
    """An embedded store with the benchmark's leases already granted."""

    async def __aenter__(self) -> _Embedded:
        await super().__aenter__()
        for lease in lease_ids():
            await self.grant(LEASE_TTL, lease_id=lease)
        return self


def embedded() -> Case:
    """Return the embedded case. Virtual time removes the waiting."""
    return store_case(
        "tenure.keepalive_embedded", "keepalive", 40_000, partial(_keep, opened=_Embedded, paced=False), virtual=True
    )


@contextmanager
def on_etcd(server: EtcdProcess) -> Generator[list[Case]]:
    """Yield the etcd cases for Tenure and etcd3-py."""
    first, count = lease_ids()[0], len(lease_ids())
    opened = partial(EtcdStore, server.url)
    with child(
        "leases._etcd3py_baseline", TENURE_BENCH_ETCD=server.address, TENURE_BENCH_LEASES=f"{first}+{count}"
    ) as stock:
        yield [
            store_case("tenure.keepalive_etcd", "keepalive", 10_000, partial(_keep, opened=opened, paced=True)),
            Case("etcd3py.keepalive_once", "keepalive", 600, partial(stock.run, "keepalive"), optional=True),
        ]
