"""ID uniqueness on every backend and under injected faults."""

import itertools
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from random import Random
from typing import Any

import pytest
import trio
import trio.testing
from hypothesis import event, given, settings, strategies as st

from actors.testing import eventually
from leases import (
    NO_LEASE,
    Action,
    ArgumentRefused,
    Compare,
    CoordinationStore,
    IdAllocator,
    IdCounterBound,
    IdsClosed,
    IdsContended,
    IdsSnapshot,
    LeaseContractViolation,
    LeaseNotFound,
    OutcomeUnknown,
    StoreError,
    StoreUnavailable,
    TransactionResult,
)
from leases._ids._allocator import MAX_ATTEMPTS, MAX_IDS, MAX_READ_BACKS
from leases._ids._block import IdRewind
from leases.memory import FaultKind, MemoryFaults, MemoryStore
from tests._scale import scaled
from tests.leases._backends import MEMORY, Backend
from tests.leases._recording import StoreLog

Factory = Callable[[str], AbstractAsyncContextManager[CoordinationStore]]

TTL = 2


async def ended(store: CoordinationStore, lease: int) -> bool:
    try:
        await store.time_to_live(lease)
    except LeaseNotFound:
        return True
    return False


# -- every backend


@pytest.mark.row("channels:A85")
@pytest.mark.system
async def test_permanent_counter_survives_lease_expiry(
    backend: Backend, store: CoordinationStore, store_factory: Factory
) -> None:
    last = 0
    lives = 2 if backend.name in MEMORY else scaled(1, 2)  # the others wait in real time
    for life in range(lives):
        async with store_factory(f"life {life}") as client, IdAllocator(client, "channels", block=1 + life) as ids:
            given = await ids.take(3)
            assert min(given) > last
            last = max(given)
            lease = await store.grant(TTL)
            for number in given:
                await client.put(f"channels/{number}", b"", lease=lease.id)
        await eventually(lambda lease=lease.id: ended(store, lease), within=10 * TTL)
        assert await store.count("channels/") == 0
    async with IdAllocator(store, "channels") as ids:
        assert await ids.next() > last


@pytest.mark.row("channels:A86")
async def test_concurrent_tasks_get_unique_ids(store: CoordinationStore, store_factory: Factory) -> None:
    each = scaled(10, 100)
    given: dict[int, list[int]] = {number: [] for number in range(4)}

    async def take(ids: IdAllocator, mine: list[int]) -> None:
        taken = [await ids.next() for _ in range(each)]
        assert taken == sorted(taken)
        mine.extend(taken)

    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(store_factory(f"process {number}")) for number in given]
        allocators = [IdAllocator(client, "orders") for client in clients]
        async with trio.open_nursery() as nursery:
            for number in range(64):
                nursery.start_soon(take, allocators[number % 4], given[number % 4])
    assert len({*itertools.chain(*given.values())}) == 64 * each
    (item,) = (await store.range("")).items
    assert (item.key, item.lease) == ("ids/orders", NO_LEASE)


async def test_leased_counter_and_allocators_expire_with_the_lease(store: CoordinationStore) -> None:
    first, second = (await store.grant(TTL)).id, (await store.grant(60)).id
    old, silent = (IdAllocator(store, "producers", lease=first, block=4) for _ in range(2))
    assert await old.take(2) == (1, 2)
    assert await silent.next() == 5
    for wrong in (NO_LEASE, second):
        with pytest.raises(IdCounterBound):
            await IdAllocator(store, "producers", lease=wrong).next()
    await eventually(lambda: ended(store, first), within=10 * TTL)
    assert await store.get("ids/producers") is None
    assert await old.next() == 3  # already reserved, so no store call is needed
    for count in (2, 1):  # afterward, even the remaining ID is unavailable
        with pytest.raises(LeaseNotFound):
            await old.take(count)
    new = IdAllocator(store, "producers", lease=second)
    assert await new.next() == 1
    assert new.rewind is None
    for count in (4, 1):
        with pytest.raises(IdCounterBound) as caught:
            await silent.take(count)
        assert (caught.value.bound, caught.value.given) == (second, first)


async def test_counter_accepts_a_bare_number(store: CoordinationStore) -> None:
    ids = IdAllocator(store, "orders", block=1)
    assert await ids.next() == 1
    await store.put(ids.key, b"what is this", lease=NO_LEASE)
    with pytest.raises(StoreError, match="is corrupt and was not modified"):
        await ids.next()
    await store.put(ids.key, b"1000", lease=NO_LEASE)
    assert await ids.next() == 1001
    assert await IdAllocator(store, "orders").next() == 1002


# -- one allocator


async def test_one_request_serves_a_block_and_all_waiters(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    log = StoreLog(store)
    ids = IdAllocator(log.store(store, "process"), "orders")
    assert [await ids.next() for _ in range(32)] == list(range(1, 33))
    assert len(log.calls) == 1

    order: list[tuple[int, ...]] = []

    async def take(count: int) -> None:
        order.append(await ids.take(count))

    store.faults.next("transact", "slow", delay=1.0)
    async with trio.open_nursery() as nursery:
        for count in (1, 50, 2, 100):
            nursery.start_soon(take, count)
            await trio.testing.wait_all_tasks_blocked()
    assert [len(taken) for taken in order] == [1, 50, 2, 100]
    assert [*itertools.chain(*order)] == list(range(33, 186))
    assert len(log.calls) == 3


async def test_snapshot_statistics(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with IdAllocator(store, "shop/orders", block=4) as ids:
        assert ids.snapshot() == IdsSnapshot(0, None, 0, None, 0, 0, 0)
        await ids.take(3)
        await IdAllocator(store, "shop/orders", block=4).next()
        assert await ids.take(2) == (9, 10)
        assert ids.snapshot() == IdsSnapshot(given=5, last=10, left=2, high=12, conflicts=1, dropped=1, rewound=0)
        assert (ids.name, ids.key) == ("shop/orders", "ids/shop/orders")
        assert repr(ids) == f"<IdAllocator 'shop/orders' in {store.uid}: 2 left>"
    assert "closed" in repr(ids)


async def test_invalid_arguments_are_rejected(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    bad: list[dict[str, Any]] = [
        {"name": ""}, {"name": "a//b"}, {"name": None}, {"lease": -1}, {"lease": None}, {"block": 0}, {"block": 2.0},
        {"block": MAX_IDS + 1}, {"start": -1}, {"start": 2**63}, {"start": True},
    ]  # fmt: skip
    for arguments in bad:
        all_of_them: dict[str, Any] = {"name": "orders", **arguments}
        with pytest.raises(ArgumentRefused):
            IdAllocator(store, **all_of_them)
    with pytest.raises(LeaseContractViolation, match="Invalid key"):
        IdAllocator(store, "x" * store.limits.max_key)
    ids = IdAllocator(store, "orders")
    for count in (0, -1, MAX_IDS + 1, 1.0, "1"):
        with pytest.raises(ArgumentRefused):
            await ids.take(count)  # type: ignore[arg-type]
    assert len(await ids.take(MAX_IDS)) == MAX_IDS


# -- closing and cancellation


@pytest.mark.parametrize("slow", ["slow", "slow_reply"])
async def test_closing_ends_the_calls_that_wait_and_does_not_wait_for_the_store(
    slow: FaultKind, autojump_clock: trio.testing.MockClock
) -> None:
    store = MemoryStore()
    ids = IdAllocator(store, "orders")
    store.faults.next("transact", slow, delay=60.0)
    refused: list[str] = []

    async def take() -> None:
        with pytest.raises(IdsClosed) as caught:
            await ids.next()
        refused.append(caught.value.key)

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(take)
        await trio.testing.wait_all_tasks_blocked()
        await ids.aclose()
        await ids.aclose()
    assert refused == ["ids/orders"] * 3
    assert trio.current_time() < 1
    with pytest.raises(IdsClosed):
        await ids.next()
    with trio.CancelScope() as scope:
        scope.cancel()
        await IdAllocator(store, "orders").aclose()
    assert scope.cancelled_caught


@pytest.mark.parametrize("slow", ["slow", "slow_reply"])
async def test_canceled_call_consumes_no_ids(slow: FaultKind, autojump_clock: trio.testing.MockClock) -> None:
    """*slow* cancels before the call takes effect, and *slow_reply* after it."""
    store = MemoryStore()
    ids = IdAllocator(store, "orders", block=1)
    given: list[int] = []

    async def take(patience: float) -> None:
        with trio.move_on_after(patience):
            given.append(await ids.next())

    store.faults.rate("transact", slow, 1.0, delay=(1.0, 1.0))
    async with trio.open_nursery() as nursery:
        for patience in (0.5, 0.2, 60.0, 0.7, 60.0):
            nursery.start_soon(take, patience)
    assert given == [1, 2]
    assert await ids.next() == 3


# -- contention and store failures


async def test_contending_allocators_with_block_size_one_all_succeed(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore(seed=1)
    given: list[int] = []

    async def take(number: int) -> None:
        ids = IdAllocator(store.client(f"process {number}"), "orders", block=1, seed=number)
        given.extend([await ids.next() for _ in range(10)])

    async with trio.open_nursery() as nursery:
        for number in range(64):
            nursery.start_soon(take, number)
    assert sorted(given) == list(range(1, 641))


class ContendedStore:
    """A store where every counter update conflicts while `busy` is true."""

    def __init__(self, store: MemoryStore) -> None:
        self._store = store
        self._others = IdAllocator(store, "orders", block=1)
        self.uid = store.uid
        self.limits = store.limits
        self.busy = True

    async def transact(
        self, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action] = ()
    ) -> TransactionResult:
        if self.busy:
            await self._others.next()
        return await self._store.transact(compares, then, otherwise)


async def test_persistent_conflicts_raise_ids_contended(autojump_clock: trio.testing.MockClock) -> None:
    rivals: Any = ContendedStore(MemoryStore())
    ids = IdAllocator(rivals, "orders")
    with pytest.raises(IdsContended) as caught:
        await ids.next()
    assert caught.value.attempts == ids.snapshot().conflicts == MAX_ATTEMPTS
    assert trio.current_time() < 30
    rivals.busy = False
    assert await ids.next() == MAX_ATTEMPTS + 1


@pytest.mark.parametrize(
    ("fault", "delay"), [("lost_reply", 0.1), ("lost_request", 0.1), ("late", 0.001), ("late", 60.0)]
)
@pytest.mark.parametrize("times", [1, MAX_READ_BACKS, MAX_READ_BACKS + 1])
async def test_a_reservation_that_is_not_answered_is_read_back(
    fault: FaultKind, delay: float, times: int, autojump_clock: trio.testing.MockClock
) -> None:
    store = MemoryStore()
    client, other = store.client("a"), IdAllocator(store, "orders", block=1)
    ids = IdAllocator(client, "orders", block=1)
    client.faults.next("transact", fault, delay=delay, times=times)
    if times > MAX_READ_BACKS:
        with pytest.raises(OutcomeUnknown):
            await ids.next()
    given = [await ids.next(), await other.next(), await ids.next()]
    await trio.sleep(100)  # delayed requests arrive and have no effect
    given += [await other.next(), await ids.next()]
    assert given == [1, 2, 3, 4, 5]
    assert ids.rewind is None


async def test_store_outage_wastes_no_ids(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    ids = IdAllocator(store, "orders", block=2)
    assert await ids.next() == 1
    store.stop()
    assert await ids.next() == 2
    for _ in range(3):
        with pytest.raises(StoreUnavailable):
            await ids.next()
    store.start()
    assert await ids.next() == 3


async def test_allocation_skips_known_ids_after_a_restore(
    autojump_clock: trio.testing.MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    store = MemoryStore()
    ids, unaware = IdAllocator(store, "orders", block=10), IdAllocator(store, "orders", block=10)
    await ids.take(8)
    backup = await store.get(ids.key)
    assert backup is not None
    await ids.take(8)
    store.restart(empty=True)
    assert await ids.take(5) == (21, 22, 23, 24, 25)  # the leftover IDs are discarded
    assert ids.rewind == IdRewind("gone", 20, None)
    (record,) = caplog.records
    assert (record.name, record.levelname) == ("tenure.leases.ids", "WARNING")
    assert "'ids/orders'" in record.getMessage()
    assert "up to 20" in record.getMessage()

    caplog.clear()
    await store.put(ids.key, backup.value, lease=NO_LEASE)
    assert await unaware.next() == 11  # this allocator cannot detect the change
    await unaware.take(30)
    assert await ids.take(6) == (51, 52, 53, 54, 55, 56)
    assert ids.rewind == IdRewind("forgotten", 50, 50)
    assert (len(caplog.records), ids.snapshot().rewound) == (1, 2)


# -- random faults


class AllocatorSimulation:
    """A simulation of processes that allocate IDs under random faults and exits."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.store = MemoryStore(seed=seed)
        self.given: list[int] = []
        self.failures = 0

    def faults(self) -> MemoryFaults:
        faults = MemoryFaults(self.random.getrandbits(32))
        faults.rate("transact", "slow", 0.1, delay=(0.0, 1.0))
        faults.rate("transact", "slow_reply", 0.1, delay=(0.0, 1.0))
        faults.rate("transact", "lost_request", 0.05)
        faults.rate("transact", "lost_reply", 0.1, delay=(0.0, 0.5))
        faults.rate("transact", "late", 0.1, delay=(0.0, 5.0))
        faults.rate("transact", "partition", 0.02, delay=(0.0, 2.0))
        faults.rate("transact", "restart", 0.01, delay=(0.0, 1.0))
        return faults

    async def process(self, name: str) -> None:
        while True:
            block, seed = self.random.choice([1, 2, 8]), self.random.getrandbits(32)
            ids = IdAllocator(self.store.client(name, self.faults()), "orders", block=block, seed=seed)
            async with ids, trio.open_nursery() as nursery:
                for _ in range(3):
                    nursery.start_soon(self.take, ids)
                await trio.sleep(self.random.uniform(0.0, 20.0))
                nursery.cancel_scope.cancel()
            assert ids.rewind is None

    async def take(self, ids: IdAllocator) -> None:
        while True:
            with trio.move_on_after(self.random.choice([0.1, 1.0, 60.0])):
                try:
                    taken = await ids.take(self.random.choice([1, 1, 1, 3, 10]))
                except StoreError:
                    self.failures += 1
                else:
                    self.given += taken
            await trio.sleep(self.random.uniform(0.0, 0.5))


@settings(max_examples=scaled(4, 15))
@given(st.integers(0, 2**32))
@pytest.mark.system
def test_ids_are_unique_under_random_faults(seed: int) -> None:
    async def main() -> None:
        world = AllocatorSimulation(seed)
        with trio.move_on_after(30):
            async with trio.open_nursery() as nursery:
                for name in "abcd":
                    nursery.start_soon(world.process, name)
        assert len(world.given) == len({*world.given}) > 100
        event(f"{len(world.given) // 200 * 200} or more ids, {world.failures // 10 * 10} or more failures")

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
