"""A store that is out of reach: when each lease is announced as lost, against when it must be."""

from __future__ import annotations

import os
import random
import signal
from collections.abc import Callable, Collection
from functools import partial

import attrs
import trio

from benchmarks._common._harness import CaseFailed
from benchmarks.leases._distribution import Spread
from benchmarks.leases._server import LIMITS, Server, run
from leases import CoordinationStore, EtcdStore, KeepaliveSettings, LeaseHandle, LeaseManager, MemoryStore, StoreLimits

SETTINGS = KeepaliveSettings()


class Witness:
    """A lease backend that notes, for each lease, when the last renewal that succeeded was sent."""

    def __init__(self, store: CoordinationStore) -> None:
        self._store = store
        self.sent_at: dict[int, float] = {}
        self.renewals = 0

    @property
    def uid(self) -> str:
        """That of the store."""
        return self._store.uid

    @property
    def limits(self) -> StoreLimits:
        """Those of the store."""
        return self._store.limits

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        """Ask the store."""
        sent_at = trio.current_time()
        answers = await self._store.keep_alive(lease_ids)
        self.sent_at.update(dict.fromkeys([lease for lease, ttl in answers.items() if ttl > 0], sent_at))
        self.renewals += len(answers)
        return answers


@attrs.define
class _Loss:
    """Leases that are kept alive until their store is cut off, and when they were announced as lost."""

    store: CoordinationStore
    ttl: int
    handles: list[LeaseHandle] = attrs.field(factory=list[LeaseHandle])
    lost_at: dict[int, float] = attrs.field(factory=dict[int, float])
    grants: trio.Semaphore = attrs.field(factory=lambda: trio.Semaphore(8))  # none waits long, and is old when it comes

    async def happen(self, leases: int, cut: Callable[[], None]) -> Spread:
        """Keep so many for a while, `cut` the store off, and wait for the announcements."""
        manager, witness = LeaseManager(settings=SETTINGS), Witness(self.store)
        async with trio.open_nursery() as keeping:
            keeping.start_soon(manager.run)
            async with trio.open_nursery() as granting:
                for _ in range(leases):
                    granting.start_soon(self._grant, manager, witness)
            await trio.sleep(self.ttl / 2)  # each is renewed meanwhile
            if self.lost_at:
                raise CaseFailed(f"{len(self.lost_at)} of {leases} leases were lost before the store was")
            since = trio.current_time()
            cut()
            with trio.move_on_after(3 * self.ttl):
                for handle in self.handles:
                    await handle.lost.wait()
            for handle in self.handles:  # one that was not announced by now is as late as that
                self.lost_at.setdefault(handle.lease_id, trio.current_time())
            keeping.cancel_scope.cancel()
        return self._spread(witness, since)

    async def _grant(self, manager: LeaseManager, witness: Witness) -> None:
        await trio.sleep(random.uniform(0, self.ttl * SETTINGS.cadence))  # they are not all due at once
        async with self.grants:
            since = trio.current_time()
            lease = (await self.store.grant(self.ttl)).id
        witness.sent_at[lease] = since
        handle = await manager.register(lease, self.ttl, witness, probe=False, since=since)
        handle.on_lost(lambda: self.lost_at.update({lease: trio.current_time()}))
        self.handles.append(handle)

    def _spread(self, witness: Witness, since: float) -> Spread:
        kept = self.ttl - max(self.ttl * SETTINGS.margin, SETTINGS.least_margin)
        late = max(at - (witness.sent_at[lease] + kept) for lease, at in self.lost_at.items())
        return Spread(self.ttl, tuple(at - since for at in self.lost_at.values()), round(late * 1000, 3))


def embedded(leases: int, *, ttl: int = 10) -> Spread:
    """On the embedded store, whose client is cut off, in virtual time: exact."""
    found: list[Spread] = []

    async def main() -> None:
        store = MemoryStore()
        found.append(await _Loss(store, ttl).happen(leases, partial(store.partition, patience=ttl)))

    run(main, virtual=True)
    return found[0]


def on_etcd(server: Server, leases: int, times: int, *, ttl: int = 2) -> Spread:
    """On an etcd that is stopped for a while, as by `kill -STOP`; so many times."""
    found: list[Spread] = []

    async def main() -> None:
        async with EtcdStore(server.url, limits=LIMITS) as store:
            found.append(await _Loss(store, ttl).happen(leases, partial(os.kill, server.pid, signal.SIGSTOP)))

    for _ in range(times):
        try:
            run(main)
        finally:
            os.kill(server.pid, signal.SIGCONT)
    return Spread.of(found)
