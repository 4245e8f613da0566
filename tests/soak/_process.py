"""The workload of one lease soak process: hold leases, contend for a claim and allocate ids."""

import gc
from contextlib import suppress
from math import inf
from random import Random

import attrs
import trio

from leases import NO_LEASE, ClaimLost, ClaimTaken, Compare, IdAllocator, LeaseHandle, Put, StoreError
from tests.soak._environments import Place
from tests.soak._ledger import Ledger

TTLS = (3, 10, 45)
CLAIM_TTL = 5


@attrs.define
class Process:
    """One incarnation of a process.

    Each task has its own random generator, so that tasks do not affect each other's choices.
    """

    place: Place
    ledger: Ledger
    dice: Random

    async def live(self, until: float, patience: trio.CancelScope) -> None:
        """Run until the given time. Half of the processes then simulate a kill."""
        async with trio.open_nursery() as nursery:
            for task in (*[self.hold_leases] * 6, *[self.contend] * 2, self.take_ids):
                nursery.start_soon(task, Random(self.dice.random()))
            await trio.sleep_until(until)
            if self.dice.random() < 0.5:
                self.place.die()
            patience.deadline = trio.current_time() + 15
            nursery.cancel_scope.cancel()
        gc.collect()
        manager, hub = self.place.leases.manager.snapshot(), self.place.leases.hub.snapshot()
        self.ledger.counts[f"processes: {'killed' if self.place.dead else 'ended'}"] += 1
        self.ledger.counts["leases: renewals"] += manager.renewals
        self.ledger.counts["leases: renewals that failed"] += manager.failures
        if manager.handles or hub.prefixes:
            self.ledger.violation(f"{self.place.name} leaked {manager.handles} handles and views of {hub.prefixes}")

    async def hold_leases(self, dice: Random) -> None:
        while True:
            handle = await self.lease(dice)
            if handle is not None:
                with self.ledger.holding(self.place.name, handle):
                    await trio.sleep(handle.ttl * dice.uniform(0.1, 3.0))
                if dice.random() < 0.7:
                    handle.release()
            del handle  # an unreleased handle is garbage collected
            await trio.sleep(dice.uniform(0.1, 3.0))

    async def lease(self, dice: Random) -> LeaseHandle | None:
        """Grant a new lease or share an existing one."""
        held = [lease for lease in self.ledger.leases.values() if lease.holders]
        with trio.fail_after(30), suppress(StoreError):
            if not held or dice.random() < 0.4:
                return await self.place.leases.grant(dice.choice(TTLS))
            lease = dice.choice(held)
            return await self.place.leases.register(lease.id, lease.ttl)
        self.ledger.counts["leases: handles refused"] += 1
        return None

    async def contend(self, dice: Random) -> None:
        """Hold the claim, often past its TTL, then attempt a stale write as a paused process would."""
        claim, name = self.place.leases.claim("soak", ttl=CLAIM_TTL), self.place.name
        while True:
            fence: tuple[Compare, int] | None = None
            try:
                with trio.fail_after(200) as patience:
                    async with claim.hold() if dice.random() < 0.8 else claim.try_hold() as held:
                        patience.deadline = inf
                        fence = held.compare(), held.token
                        with self.ledger.claiming(name, held), trio.move_on_after(CLAIM_TTL * dice.uniform(0.1, 2.0)):
                            while True:
                                await self.write(*fence)
                                await trio.sleep(0.3)
            except ClaimLost as error:
                self.ledger.loses(name, CLAIM_TTL, error, "claim", early=error.reason != "lease")
            except (ClaimTaken, StoreError) as error:
                self.ledger.counts[f"claim: {type(error).__name__}"] += 1
            await trio.sleep(dice.uniform(0.1, CLAIM_TTL))
            if fence is not None:
                await self.write(*fence)

    async def write(self, fence: Compare, token: int) -> None:
        """Make a fenced write, and sometimes compact the store to test the watches."""
        store = self.place.leases.store
        try:
            done = await store.commit([fence], [Put("fenced", b"%d" % token, lease=NO_LEASE)])
            self.ledger.wrote(done.revision, token)
            if done.revision % 50 == 0:
                await store.compact(done.revision)
                self.ledger.counts["faults: compaction"] += 1
        except StoreError as error:  # unless it was refused, the outcome and revision are unknown
            self.ledger.counts[f"claim: {type(error).__name__} of a write"] += 1

    async def take_ids(self, dice: Random) -> None:
        ids = IdAllocator(self.place.leases.store, "soak", block=dice.choice((1, 8)), seed=dice.getrandbits(32))
        while ids.rewind is None:
            try:
                with trio.fail_after(60):
                    self.ledger.gives(self.place.name, await ids.take(dice.randint(1, 5)))
            except StoreError as error:
                self.ledger.counts[f"ids: {type(error).__name__}"] += 1
            await trio.sleep(dice.uniform(0.05, 1.0))
        self.ledger.violation(f"{self.place.name} reported a rewound id counter: {ids.rewind}")
