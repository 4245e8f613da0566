"""Measure how promptly lease loss is reported when the store is unreachable."""

import os
import random
import signal
from collections.abc import Callable, Collection
from functools import partial

import attrs
import trio

from benchmarks._common._harness import CaseFailed
from benchmarks.leases._distribution import Distribution
from benchmarks.leases._server import LIMITS, EtcdProcess, run
from leases import CoordinationStore, EtcdStore, KeepaliveSettings, LeaseHandle, LeaseManager, MemoryStore, StoreLimits

SETTINGS = KeepaliveSettings()


class RecordingBackend:
    """A store wrapper that records when each lease's last successful renewal was sent."""

    def __init__(self, store: CoordinationStore) -> None:
        self._store = store
        self.sent_at: dict[int, float] = {}
        self.renewals = 0

    @property
    def uid(self) -> str:
        """The wrapped store's id."""
        return self._store.uid

    @property
    def limits(self) -> StoreLimits:
        """The wrapped store's limits."""
        return self._store.limits

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        """Renew the leases and record the successes."""
        sent_at = trio.current_time()
        answers = await self._store.keep_alive(lease_ids)
        self.sent_at.update(dict.fromkeys([lease for lease, ttl in answers.items() if ttl > 0], sent_at))
        self.renewals += len(answers)
        return answers


@attrs.define
class _Outage:
    """One store outage, with the time at which each lease was reported lost."""

    store: CoordinationStore
    ttl: int
    handles: list[LeaseHandle] = attrs.field(factory=list[LeaseHandle])
    lost_at: dict[int, float] = attrs.field(factory=dict[int, float])
    grants: trio.Semaphore = attrs.field(factory=lambda: trio.Semaphore(8))  # queued grants would arrive aged

    async def measure(self, leases: int, cut: Callable[[], None]) -> Distribution:
        """Renew `leases` leases, disconnect the store with `cut`, and wait for the loss notifications."""
        manager, recorder = LeaseManager(settings=SETTINGS), RecordingBackend(self.store)
        async with trio.open_nursery() as keeping:
            keeping.start_soon(manager.run)
            async with trio.open_nursery() as granting:
                for _ in range(leases):
                    granting.start_soon(self._grant, manager, recorder)
            await trio.sleep(self.ttl / 2)  # each is renewed meanwhile
            if self.lost_at:
                raise CaseFailed(f"{len(self.lost_at)} of {leases} leases were lost before the outage")
            since = trio.current_time()
            cut()
            with trio.move_on_after(3 * self.ttl):
                for handle in self.handles:
                    await handle.lost.wait()
            for handle in self.handles:  # count unreported losses as reported now
                self.lost_at.setdefault(handle.lease_id, trio.current_time())
            keeping.cancel_scope.cancel()
        return self._spread(recorder, since)

    async def _grant(self, manager: LeaseManager, recorder: RecordingBackend) -> None:
        await trio.sleep(random.uniform(0, self.ttl * SETTINGS.cadence))  # stagger the renewals
        async with self.grants:
            since = trio.current_time()
            lease = (await self.store.grant(self.ttl)).id
        recorder.sent_at[lease] = since
        handle = await manager.register(lease, self.ttl, recorder, probe=False, since=since)
        handle.on_lost(lambda: self.lost_at.update({lease: trio.current_time()}))
        self.handles.append(handle)

    def _spread(self, recorder: RecordingBackend, since: float) -> Distribution:
        kept = self.ttl - max(self.ttl * SETTINGS.margin, SETTINGS.least_margin)
        late = max(at - (recorder.sent_at[lease] + kept) for lease, at in self.lost_at.items())
        return Distribution(self.ttl, tuple(at - since for at in self.lost_at.values()), round(late * 1000, 3))


def embedded(leases: int, *, ttl: int = 10) -> Distribution:
    """Measure a partitioned embedded store. Virtual time makes the result exact."""
    found: list[Distribution] = []

    async def main() -> None:
        store = MemoryStore()
        found.append(await _Outage(store, ttl).measure(leases, partial(store.partition, patience=ttl)))

    run(main, virtual=True)
    return found[0]


def on_etcd(server: EtcdProcess, leases: int, times: int, *, ttl: int = 2) -> Distribution:
    """Measure `times` outages of an etcd that is paused with SIGSTOP."""
    found: list[Distribution] = []

    async def main() -> None:
        async with EtcdStore(server.url, limits=LIMITS) as store:
            found.append(await _Outage(store, ttl).measure(leases, partial(os.kill, server.pid, signal.SIGSTOP)))

    for _ in range(times):
        try:
            run(main)
        finally:
            os.kill(server.pid, signal.SIGCONT)
    return Distribution.of(found)
