"""Claims under cancellation, lost and late replies, and broken watches."""

import itertools
import math
from contextlib import AsyncExitStack
from functools import partial
from random import Random
from typing import Literal

import pytest
import trio
import trio.testing
from hypothesis import event, given, settings, strategies as st

from leases import NO_LEASE, Claim, ClaimLost, ClaimTaken, HeldClaim, HoldingError, MemoryClient, Put, StoreError
from leases.memory import FaultKind, MemoryFaults, MemoryStore
from tests._scale import FULL, scaled
from tests.leases._claimants import TTL, Process, keys, process

# -- cancellation


class CancelAtStep(trio.abc.Instrument):
    """An instrument that cancels a scope at the nth step of its task, to cover every await point."""

    def __init__(self, steps: int) -> None:
        self.left = steps
        self.scope = trio.CancelScope()
        self.task: trio.lowlevel.Task | None = None

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        if task is self.task:
            self.left -= 1
            if self.left == 0:
                self.scope.cancel()


async def acquire_and_cancel(claim: Claim, *, step: int, wait: bool) -> bool:
    """Cancel at the given step, and return whether the claim was acquired first."""
    instrument = CancelAtStep(step)
    trio.lowlevel.add_instrument(instrument)
    acquired = False
    try:
        with instrument.scope:
            instrument.task = trio.lowlevel.current_task()
            async with claim.hold() if wait else claim.try_hold():
                acquired = True
                instrument.task = None
    finally:
        trio.lowlevel.remove_instrument(instrument)
    return acquired


@pytest.mark.parametrize("slow", ["slow", "slow_reply", None])
@pytest.mark.parametrize("lease", ["own", "the caller's"])
@pytest.mark.parametrize("way", ["free", "wait", "try"])
def test_cancellation_at_any_step_leaks_nothing(
    way: Literal["free", "wait", "try"], lease: str, slow: Literal["slow", "slow_reply"] | None
) -> None:
    """*slow* cancels before the call takes effect, and *slow_reply* after it."""

    async def main(step: int) -> bool:
        store = MemoryStore(seed=0)
        async with process(store) as a, process(store, "b") as b, trio.open_nursery() as nursery:
            given = None if lease == "own" else await a.manager.grant(a.client, TTL)
            if slow is not None:
                for operation in ("grant", "transact", "range"):
                    a.client.faults.rate(operation, slow, 1.0, delay=(0.01, 0.01))
            held = trio.Event()

            async def hold() -> None:
                async with b.claim():
                    held.set()
                    await trio.sleep(0.5)

            if way == "wait":
                nursery.start_soon(hold)
                await held.wait()
            acquired = await acquire_and_cancel(a.claim(lease=given), step=step, wait=way != "try")
            await trio.sleep(max(0.0, 0.6 - trio.current_time()))  # the holder has left, and granted leases are revoked
            async with b.claim().try_hold() as mine:
                assert await keys(store) == [mine.key]
            assert a.contributions() == (given is not None)
            if given is not None:
                given.check()
                given.release()
            await trio.testing.wait_all_tasks_blocked()
            assert a.contributions() == 0
            nursery.cancel_scope.cancel()
        await trio.sleep(TTL + 1)
        assert store.state().leases == ()
        return acquired

    acquired: list[bool] = []
    for step in range(1, 40):
        acquired.append(trio.run(main, step, clock=trio.testing.MockClock(autojump_threshold=0)))
        if acquired[-2:] == [True, True] and not FULL:  # later steps also come after the acquisition
            break
    assert acquired[-1]
    assert acquired.count(False) >= (2 if way == "free" else 3)
    assert acquired == sorted(acquired)


# -- unknown outcomes


@pytest.mark.parametrize("lease", ["own", "the caller's"])
@pytest.mark.parametrize(
    ("fault", "delay"), [("lost_reply", 0.1), ("lost_request", 0.1), ("late", 0.01), ("late", 2.0)]
)
async def test_unknown_create_outcome_is_read_back(
    fault: FaultKind, delay: float, lease: str, autojump_clock: trio.testing.MockClock
) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        given = None if lease == "own" else await a.manager.grant(a.client, TTL)
        a.client.faults.next("transact", fault, delay=delay)
        async with a.claim(lease=given) as held:
            (item,) = (await store.range("claims/")).items
            assert (item.key, item.create_revision) == (held.key, held.token)
            await trio.sleep(3)  # delayed requests arrive and have no effect
            (same,) = (await store.range("claims/")).items
            assert same == item
            with pytest.raises(ClaimTaken):
                async with b.claim().try_hold():
                    pytest.fail("there are two holders")
        assert await keys(store) == []


@pytest.mark.parametrize("fault", ["lost_reply", "lost_request", "late", "error"])
async def test_retries_continue_until_the_lease_is_lost(
    fault: FaultKind, autojump_clock: trio.testing.MockClock
) -> None:
    store = MemoryStore()
    async with process(store) as a:
        a.client.faults.next("transact", "lost_request")
        a.client.faults.next("transact", fault, times=1000)
        a.client.faults.next("keep_alive", "error", times=1000)
        with pytest.raises(ClaimLost):
            async with a.claim():
                pytest.fail("nothing says that it is held")
        assert len(a.client.faults.injected) < 40  # with pauses
        a.client.faults.clear()
        await trio.sleep(TTL + 1)
        assert await keys(store) == []


async def test_waiter_survives_a_store_failure_during_handover(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b, trio.open_nursery() as nursery:
        entered = trio.Event()

        async def wait() -> None:
            async with b.claim():
                entered.set()

        async with a.claim():
            nursery.start_soon(wait)
            await trio.sleep(0.1)
            for fault in ("error", "lost_reply", "error"):
                b.client.faults.next("transact", fault)
        with trio.fail_after(1):
            await entered.wait()


@pytest.mark.parametrize("delay", [0.3, 1.0, 10.0])
async def test_late_create_does_not_block_other_contenders(
    delay: float, autojump_clock: trio.testing.MockClock
) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        lease = await a.manager.grant(a.client, TTL)
        for contender in (a.claim(lease=lease), b.claim()):
            a.client.faults.next("transact", "late", delay=delay)
            with trio.move_on_after(0.01):
                async with a.claim(lease=lease):
                    pytest.fail("nothing says that it is held")
            assert await keys(store) == []
            await trio.sleep(delay)
            with trio.fail_after(2):
                async with contender as held:
                    assert await keys(store) == [held.key]
        lease.check()


async def test_failed_release_is_retried_in_the_background(autojump_clock: trio.testing.MockClock) -> None:
    """The lease belongs to the caller and stays alive."""
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        lease = await a.manager.grant(a.client, TTL)
        async with a.claim(lease=lease):
            a.client.partition(lasting=3)
        with trio.fail_after(5):
            async with b.claim():
                lease.check()


async def test_lost_publish_reply_does_not_mask_a_later_publish(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, a.claim() as held:
        for fault, delay in (("lost_reply", 0.0), ("lost_request", 0.0), ("late", 1.0)):
            a.client.faults.next("transact", fault, delay=delay)  # type: ignore[arg-type]
            with pytest.raises(StoreError):
                await held.publish(b"first")
            await held.publish(b"second")
            await trio.sleep(2)
            holder = await a.claim().holder()
            assert holder is not None
            assert (holder.token, holder.value) == (held.token, b"second")


# -- watches


async def test_missed_watch_event_is_detected_within_a_ttl(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b, trio.open_nursery() as nursery:
        entered = trio.Event()

        async def wait() -> None:
            async with b.claim():
                entered.set()

        async with a.claim():
            nursery.start_soon(wait)
            await trio.sleep(1)
            b.client.faults.rate("receive", "slow", 1.0, delay=(1000.0, 1000.0))
            b.client.faults.rate("watch", "error", 1.0)
            b.client.lose_watches()
        with trio.fail_after(TTL + 1):
            await entered.wait()


async def test_holder_detects_eviction_after_losing_its_watch(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    async with process(store) as a:
        with pytest.raises(ClaimLost) as caught:
            async with a.claim() as held:
                await trio.sleep(1)
                a.client.lose_watches()
                await store.delete(held.key)
                await store.compact(store.state().revision)
                with trio.fail_after(5):
                    await trio.sleep_forever()
        assert caught.value.reason == "unseated"


@pytest.mark.parametrize("down", [0.0, 3.0])
async def test_claims_survive_a_restart_but_not_data_loss(down: float, autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        async with a.claim() as held:
            store.restart(down=down)
            await trio.sleep(3 * TTL)
            held.check()
        with pytest.raises(ClaimLost):
            async with a.claim() as held:
                await trio.sleep(1)
                store.restart(empty=True, down=down)
                await trio.sleep_forever()
        async with b.claim():
            pass


async def test_a_claim_lost_in_an_outage_does_not_block_others_after_the_restart(autojump_clock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        with pytest.raises(ClaimLost):
            async with a.claim():
                store.restart(down=2 * TTL)  # The restart gives the lease a full TTL again.
                restarted = trio.current_time() + 2 * TTL
                await trio.sleep_forever()
        await trio.sleep_until(restarted + 0.1)
        async with b.claim():
            assert trio.current_time() - restarted < TTL / 2


# -- random faults

TROUBLES = st.lists(
    st.tuples(
        st.sampled_from(["partition", "lose watches", "restart", "suspend", "compact", "calm", "unseat"]),
        st.integers(0, 2),
        st.floats(0.1, 8.0),
    ),
    max_size=12,
)


class ClaimSimulation:
    """A simulation of three processes that contend for one claim under random faults."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.store = MemoryStore(seed=seed)
        self.processes: list[Process[MemoryClient]] = []
        self.holders: list[HeldClaim] = []  # in acquisition order
        self.spans: list[tuple[float, float]] = []  # when each holder believed it held the claim
        self.effects = 0

    def faults(self) -> MemoryFaults:
        faults = MemoryFaults(self.random.getrandbits(32))
        faults.rate("any", "slow", 0.05, delay=(0.0, 1.0))
        faults.rate("any", "error", 0.03)
        for operation in ("transact", "grant", "revoke", "commit"):
            faults.rate(operation, "slow_reply", 0.05, delay=(0.0, 1.0))
            faults.rate(operation, "lost_request", 0.03)
            faults.rate(operation, "lost_reply", 0.05, delay=(0.0, 0.5))
            faults.rate(operation, "late", 0.05, delay=(0.0, 3.0))
        faults.rate("receive", "lost_watch", 0.02)
        return faults

    async def contend(self, process: Process[MemoryClient], *, shared: bool) -> None:
        """Acquire the claim repeatedly. With `shared`, one lease outlives the acquisitions."""
        while True:
            lease = None
            try:
                lease = await process.manager.grant(process.client, TTL) if shared else None
                claim = process.claim(lease=lease)
                while lease is None or lease.reason is None:
                    await self.once(process, claim)
                    await self.act(process)
                    await trio.sleep(self.random.uniform(0.01, 2.0))
            except StoreError:
                await trio.sleep(0.1)
            finally:
                if lease is not None:
                    lease.release()

    async def once(self, process: Process[MemoryClient], claim: Claim) -> None:
        with trio.move_on_after(self.random.choice([1.0, 30.0])) as patience:
            try:
                async with claim.hold() if self.random.random() < 0.8 else claim.try_hold() as held:
                    patience.deadline = math.inf
                    number = len(self.holders)
                    self.holders.append(held)
                    self.spans.append((trio.current_time(), math.inf))
                    try:
                        for _ in range(self.random.randint(1, 4)):
                            await trio.sleep(self.random.uniform(0.0, 1.5))
                            await self.act(process, held)
                    finally:
                        self.spans[number] = (self.spans[number][0], trio.current_time())
            except HoldingError, StoreError:
                pass

    async def act(self, process: Process[MemoryClient], held: HeldClaim | None = None) -> None:
        """Attempt a fenced write as the current holder or any former one."""
        if held is None and not self.holders:
            return
        held = held or self.random.choice(self.holders)
        self.effects += 1
        effect = Put(f"effects/{self.effects:06}", b"%d" % held.token, lease=NO_LEASE)
        try:
            await process.client.commit([held.compare()], [effect])
        except StoreError:
            pass

    async def trouble(self, what: str, process: Process[MemoryClient], length: float) -> None:
        match what:
            case "partition":
                process.client.partition(lasting=length)
            case "lose watches":
                process.client.lose_watches()
            case "restart":
                self.store.restart(down=length / 4)
            case "suspend":
                process.asleep += length
            case "compact":
                state = self.store.state()
                if state.compacted < state.revision:
                    await self.store.compact(state.revision)
            case "unseat":
                held = self.holders[-1] if self.holders else None
                if held is not None:
                    await self.store.delete(held.key, created_at=held.token)
            case _:
                pass
        await trio.sleep(length)


@settings(max_examples=scaled(6, 60), deadline=None)
@given(st.integers(0, 2**32), TROUBLES)
def test_mutual_exclusion_under_random_faults(seed: int, troubles: list[tuple[str, int, float]]) -> None:
    async def main() -> None:
        world = ClaimSimulation(seed)
        async with AsyncExitStack() as stack:
            for name in "abc":
                made = await stack.enter_async_context(process(world.store, name, world.faults()))
                world.processes.append(made)
            async with trio.open_nursery() as nursery:
                for number, each in enumerate(world.processes):
                    nursery.start_soon(partial(world.contend, each, shared=number == 2))
                await trio.sleep(2)
                for what, who, length in troubles:
                    if what not in ("compact", "unseat") or world.store.state().running:
                        await world.trouble(what, world.processes[who], length)
                await trio.sleep(5)
                nursery.cancel_scope.cancel()
            for each in world.processes:
                assert each.contributions() == 0
        await trio.sleep(2 * TTL + 5)
        assert await keys(world.store) == []
        assert world.store.state().leases == ()

        effects = (await world.store.range("effects/")).items
        by_time = [int(item.value) for item in sorted(effects, key=lambda item: item.create_revision)]
        assert by_time == sorted(by_time)
        event(f"{len(world.holders) // 5 * 5} or more holders, {len(effects) // 10 * 10} or more effects")
        if "unseat" not in (what for what, _, _ in troubles):
            tokens = [held.token for held in world.holders]
            assert tokens == sorted(set(tokens))
            for (_, left), (entered, _) in itertools.pairwise(world.spans):
                assert left <= entered

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
