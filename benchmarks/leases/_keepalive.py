"""Leases kept alive by a lease manager, on the embedded store and on etcd, and by etcd3-py one at a time.

The manager is the whole path: handles, registry, deadlines, the default transport. How many leases share a call depends
on how many there are, not on how often they are renewed; so each is renewed every 0.2 seconds, not every few.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import AbstractAsyncContextManager, contextmanager
from functools import partial
from typing import Final

import trio

from benchmarks._common._harness import Case, CaseFailed, Watch
from benchmarks.leases._server import LEASE_TTL, Server, child, lease_ids, store_case
from leases import CoordinationStore, EtcdStore, KeepaliveSettings, LeaseManager, MemoryStore

EVERY: Final = 0.2
"""Seconds between two renewals of a lease."""
WITHIN: Final = 60.0
SETTINGS: Final = KeepaliveSettings(cadence=EVERY / LEASE_TTL)


async def _keep(
    watch: Watch, n: int, opened: Callable[[], AbstractAsyncContextManager[CoordinationStore]], *, paced: bool
) -> int:
    """A thousand leases, each with a handle, until there were about `n` renewals."""
    manager = LeaseManager(settings=SETTINGS)
    async with opened() as store, trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        handles = [await manager.register(lease, LEASE_TTL, store, probe=False) for lease in lease_ids()]
        before = manager.snapshot(most=0).renewals  # on a busy machine some are due before the last is registered
        with watch, trio.move_on_after(WITHIN):
            while manager.snapshot(most=0).renewals < before + n:  # noqa: ASYNC110 (an event would be one more thing to pay for)
                await trio.sleep(EVERY)
        found = manager.snapshot(most=0)
        nursery.cancel_scope.cancel()
    done = found.renewals - before
    if found.losses or done < n:
        raise CaseFailed(f"{done} renewals of {len(handles)} leases in {WITHIN:g} s, {found.losses} losses")
    if paced:
        watch.wall = 0.0  # no more than was asked for, which is no measure of what it could do
    return done


class _Embedded(MemoryStore):
    """An embedded store that has the leases."""

    async def __aenter__(self) -> _Embedded:
        await super().__aenter__()
        for lease in lease_ids():
            await self.grant(LEASE_TTL, lease_id=lease)
        return self


def embedded() -> Case:
    """On the embedded store, in virtual time: only the work is left."""
    return store_case(
        "tenure.keepalive_embedded", "keepalive", 40_000, partial(_keep, opened=_Embedded, paced=False), virtual=True
    )


@contextmanager
def on_etcd(server: Server) -> Generator[list[Case], None, None]:
    """On etcd, by us and by etcd3-py."""
    first, count = lease_ids()[0], len(lease_ids())
    opened = partial(EtcdStore, server.url)
    with child(
        "leases._etcd3py_baseline", TENURE_BENCH_ETCD=server.address, TENURE_BENCH_LEASES=f"{first}+{count}"
    ) as stock:
        yield [
            store_case("tenure.keepalive_etcd", "keepalive", 10_000, partial(_keep, opened=opened, paced=True)),
            Case("etcd3py.keepalive_once", "keepalive", 600, partial(stock.run, "keepalive"), optional=True),
        ]
