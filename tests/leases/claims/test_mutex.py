"""Mutex fairness, reentrancy and fencing."""

import pytest
import trio
import trio.testing

from leases import NO_LEASE, ClaimLost, CompareFailed, HeldClaim, MemoryClient, Mutex, MutexReentered, Put
from leases.memory import MemoryStore
from tests.leases._claimants import TTL, Process, keys, process


def mutex(process: Process[MemoryClient], name: str = "ledger") -> Mutex:
    return Mutex(process.client, process.manager, process.hub, name, ttl=TTL)


async def test_tasks_of_all_processes_take_turns_in_the_order_of_arrival(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store = MemoryStore()
    order: list[int] = []
    inside = 0

    async def work(lock: Mutex, number: int) -> None:
        nonlocal inside
        await trio.sleep(number * 0.01)
        for _ in range(2):
            async with lock as guard:
                inside += 1
                assert inside == 1
                order.append(guard.token)
                await trio.sleep(0.5)
                inside -= 1

    async with process(store) as a, process(store, "b") as b, trio.open_nursery() as nursery:
        locks = (mutex(a), mutex(b))
        for number in range(6):
            nursery.start_soon(work, locks[number % 2], number)
    assert len(order) == 12
    assert order == sorted(order)
    assert await keys(store) == []
    assert store.state().leases == ()


async def test_reentering_raises(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a:
        lock = mutex(a)
        async with lock as guard:
            with pytest.raises(MutexReentered) as caught:
                async with lock:
                    pytest.fail("it is held by this task")
            assert caught.value.mutex == "ledger"
            guard.check()
            async with mutex(a, "another"):
                pass
        async with lock:
            pass


async def test_canceled_waiter_can_acquire_again(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with process(store) as a, process(store, "b") as b:
        lock = mutex(b)
        async with mutex(a):
            with trio.move_on_after(1) as scope:
                async with lock:
                    pytest.fail("it is held by another")
            assert scope.cancelled_caught
            assert len(await keys(store)) == 1
        async with lock:
            pass


async def test_guard_fences_writes(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()

    async def write(process: Process[MemoryClient], guard: HeldClaim) -> None:
        await process.client.commit([guard.compare()], [Put("ledger", process.name.encode(), lease=NO_LEASE)])

    async with process(store) as a, process(store, "b") as b:
        guard: HeldClaim | None = None
        with pytest.raises(ClaimLost):
            async with mutex(a) as guard:
                await write(a, guard)
                a.client.partition()
                await trio.sleep_forever()
        async with mutex(b) as later:
            await write(b, later)
            a.client.heal()
            assert guard is not None
            with pytest.raises(CompareFailed):
                await write(a, guard)
        item = await store.get("ledger")
        assert item is not None
        assert item.value == b"b"
