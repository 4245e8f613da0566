"""FIFO waiting for budget capacity and rate tokens."""

from functools import partial
from typing import Any

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from lifecycle import Budget, BudgetExhausted, InvalidArgument, Permit, Rate, Reserve, WaitExpired
from tests.lifecycle._budgets import held


class Waiters:
    """Tasks that wait for permits and record the order of the grants."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self.nursery = nursery
        self.order: list[str] = []
        self.permits: dict[str, Permit] = {}

    async def start(self, name: str, budget: Budget, nbytes: int = 0, **more: Any) -> trio.CancelScope:
        scope = trio.CancelScope()

        async def wait() -> None:
            with scope:
                self.permits[name] = await budget.acquire(nbytes, **more)
                self.order.append(name)

        self.nursery.start_soon(wait)
        await wait_all_tasks_blocked()
        return scope

    async def release(self, name: str) -> None:
        self.permits[name].release()
        await wait_all_tasks_blocked()


async def test_waiters_are_fifo_across_budgets() -> None:
    root = Budget.root("root", count=2)
    one, other = root.child("one", count=1), root.child("other")
    async with trio.open_nursery() as nursery:
        waiters = Waiters(nursery)
        await waiters.start("a", one)
        await waiters.start("b", other)
        await waiters.start("c", one)  # blocks on its own budget first
        await waiters.start("d", other)
        await waiters.start("e", other)
        assert waiters.order == ["a", "b"]
        assert root.snapshot().waiting == 3
        assert (one.snapshot().waiting, other.snapshot().waiting) == (1, 2)
        await waiters.release("a")  # c arrived before d, although it waited at another level
        await waiters.release("b")
        await waiters.release("c")
        assert waiters.order == ["a", "b", "c", "d", "e"]
        await waiters.release("d")
        await waiters.release("e")
    assert held(root) == (0, 0)
    assert root.snapshot().rejected_count == 0


async def test_large_request_is_not_starved_by_small_ones() -> None:
    root = Budget.root("root", bytes=10)
    one, other = root.child("one"), root.child("other")
    async with trio.open_nursery() as nursery:
        waiters = Waiters(nursery)
        await waiters.start("a", one, 4)
        await waiters.start("b", one, 4)
        await waiters.start("large", one, 9)
        await waiters.start("small", other, 1)  # would fit
        assert waiters.order == ["a", "b"]
        with root.reserve(2):  # nonblocking requests may overtake waiters
            pass
        await waiters.release("a")
        assert waiters.order == ["a", "b"]
        await waiters.release("b")
        assert set(waiters.order[2:]) == {"large", "small"}


async def test_cancelled_waiter_unblocks_later_waiters() -> None:
    root = Budget.root("root", bytes=10)
    async with trio.open_nursery() as nursery:
        waiters = Waiters(nursery)
        await waiters.start("a", root, 6)
        large = await waiters.start("large", root, 9)
        await waiters.start("small", root, 4)
        assert waiters.order == ["a"]
        large.cancel()
        await wait_all_tasks_blocked()
        assert waiters.order == ["a", "small"]
    assert root.snapshot().waiting == 0
    assert held(root) == (2, 10)


async def test_control_waiters_have_priority_over_data_waiters() -> None:
    root = Budget.root("root", count=3, control_reserve=Reserve(count=1))
    async with trio.open_nursery() as nursery:
        waiters = Waiters(nursery)
        await waiters.start("a", root, count=2)
        await waiters.start("data", root)
        await waiters.start("control", root, control=True)
        assert waiters.order == ["a", "control"]
        await waiters.start("more control", root, control=True, count=2)
        await waiters.start("more data", root)
        await waiters.release("control")  # the one free permit is held back for the control waiter, which needs more
        assert waiters.order == ["a", "control"]
        await waiters.release("a")
        assert set(waiters.order[2:]) == {"more control", "data"}
        await waiters.release("data")
        assert waiters.order[-1] == "more data"


async def test_control_is_not_starved_by_smaller_data_requests() -> None:
    root = Budget.root("root", count=3)
    permits = [root.reserve() for _ in range(3)]
    async with trio.open_nursery() as nursery:
        waiters = Waiters(nursery)
        await waiters.start("data", root)
        await waiters.start("control", root, control=True, count=2)
        await waiters.start("more data", root)
        permits.pop().release()
        await wait_all_tasks_blocked()
        assert waiters.order == []
        permits.pop().release()
        await wait_all_tasks_blocked()
        assert waiters.order == ["control"]
        permits.pop().release()
        await wait_all_tasks_blocked()
        assert waiters.order == ["control", "data"]
        await waiters.release("control")
        assert waiters.order == ["control", "data", "more data"]


async def test_waiter_keeps_its_arrival_order_when_changing_queues() -> None:
    root = Budget.root("root", bytes=4)
    one, other = root.child("one", count=1), root.child("other")
    first = one.reserve()
    order: list[str] = []

    async def acquire(budget: Budget) -> None:
        with await budget.acquire(4):
            order.append(budget.name)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(acquire, one)  # blocked on its own budget
        await wait_all_tasks_blocked()
        second = other.reserve(4)
        nursery.start_soon(acquire, other)  # blocked on the root
        await wait_all_tasks_blocked()
        first.release()  # frees capacity in the first budget, but no bytes in the root
        await wait_all_tasks_blocked()
        assert order == []
        second.release()
    assert order == ["one", "other"]


async def test_rate_limited_waiters_are_served_on_time_in_fifo_order(autojump_clock: MockClock) -> None:
    root = Budget.root("root", rate=Rate(per_second=2, burst=4))
    one, other = root.child("one"), root.child("other")
    times: list[tuple[str, float]] = []

    async def acquire(name: str, budget: Budget, count: int) -> None:
        (await budget.acquire(count=count)).release()
        times.append((name, trio.current_time()))

    async with trio.open_nursery() as nursery:
        start = trio.current_time()
        for name, budget, count in [("a", one, 4), ("b", other, 3), ("c", one, 1), ("d", other, 2)]:
            nursery.start_soon(acquire, name, budget, count)
            await wait_all_tasks_blocked()
    assert [name for name, _ in times] == ["a", "b", "c", "d"]
    assert [time - start for _, time in times] == pytest.approx([0, 1.5, 2, 3])
    assert root.snapshot().throttled_count == 0


async def test_next_waiter_takes_over_the_token_timer_when_the_first_leaves(autojump_clock: MockClock) -> None:
    root = Budget.root("root", rate=Rate(per_second=1, burst=2))
    root.reserve(count=2).release()
    start = trio.current_time()
    async with trio.open_nursery() as nursery:
        waiters = Waiters(nursery)
        first = await waiters.start("first", root, count=2)
        await waiters.start("second", root)
        await trio.sleep(0.5)
        first.cancel()
    assert waiters.order == ["second"]
    assert trio.current_time() - start == pytest.approx(1)


@pytest.mark.parametrize("slip", [0.0, 1e-12, -1e-12])
async def test_cancellation_racing_a_refill_consumes_no_tokens(autojump_clock: MockClock, slip: float) -> None:
    root = Budget.root("root", rate=Rate(per_second=1, burst=1))
    root.reserve().release()
    got: list[Permit] = []
    with trio.move_on_after(1 + slip):
        got.append(await root.acquire())
    assert len(got) == root.snapshot().current_count
    assert root.snapshot().waiting == 0
    await trio.sleep(1)
    (got.pop() if got else root.reserve()).release()
    (await root.acquire()).release()


async def test_acquire_respects_its_deadline(autojump_clock: MockClock) -> None:
    root = Budget.root("root", count=1)
    permit = root.reserve()
    with pytest.raises(WaitExpired, match="'root'"):
        await root.acquire(deadline=trio.current_time() + 2)
    assert trio.current_time() == pytest.approx(2)
    assert root.snapshot().waiting == 0
    permit.release()
    with pytest.raises(WaitExpired):
        await root.acquire(deadline=trio.current_time())  # expired, although capacity is free
    # The deadline wins a tie with a release.
    permit = root.reserve()
    end = trio.current_time() + 5
    async with trio.open_nursery() as nursery:

        async def wait() -> None:
            with pytest.raises(WaitExpired):
                await root.acquire(deadline=end)

        async def release() -> None:
            await trio.sleep_until(end)
            permit.release()

        nursery.start_soon(release)
        await wait_all_tasks_blocked()
        nursery.start_soon(wait)
    assert held(root) == (0, 0)


async def test_oversized_request_fails_immediately() -> None:
    root = Budget.root("root", count=4, bytes=10, control_reserve=Reserve(count=1, bytes=1), rate=Rate(1, 3))
    leaf = root.child("leaf")
    for nbytes, count, control in [(10, 1, False), (11, 1, True), (0, 4, True)]:
        with pytest.raises(BudgetExhausted) as caught:
            await leaf.acquire(nbytes, count=count, control=control)
        assert caught.value.never_fits
        assert caught.value.exhausted == "root"
    assert leaf.snapshot().rejected_count == 3
    with pytest.raises(InvalidArgument, match="Invalid amount"):
        await leaf.acquire(count=0)


async def test_acquire_in_a_cancelled_scope_charges_nothing() -> None:
    root = Budget.root("root", count=1)
    with trio.CancelScope() as scope:
        scope.cancel()
        await root.acquire()
    assert scope.cancelled_caught
    assert root.snapshot().admitted_count == 0


async def test_granted_acquire_ignores_later_cancellation() -> None:
    root = Budget.root("root", count=1)
    permit = root.reserve()
    got: list[Permit] = []
    with trio.CancelScope() as scope:

        async def wait() -> None:
            got.append(await root.acquire())

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            await wait_all_tasks_blocked()
            permit.release()
            scope.cancel()
    assert [share.held for share in got] == [True]
    assert held(root) == (1, 0)


async def test_cancellation_racing_a_release_charges_nothing() -> None:
    root = Budget.root("root", count=1)
    permit = root.reserve()
    async with trio.open_nursery() as nursery:
        waiters = Waiters(nursery)
        first = await waiters.start("first", root)
        await waiters.start("second", root)
        first.cancel()
        permit.release()
        await wait_all_tasks_blocked()
        assert waiters.order == ["second"]
    assert root.snapshot().admitted_count == 2


async def test_all_waiters_are_served_under_churn(autojump_clock: MockClock) -> None:
    root = Budget.root("root", count=3, bytes=20)
    leaves = [root.child(f"leaf{number}", count=2) for number in range(3)]
    served = [0]

    async def work(number: int) -> None:
        with trio.move_on_after(5 if number % 7 == 0 else 1000):
            with await leaves[number % 3].acquire(1 + number % 10):
                await trio.sleep(1)
                served[0] += 1

    async with trio.open_nursery() as nursery:
        for number in range(60):
            nursery.start_soon(partial(work, number))
    assert served[0] >= 60 - 9
    assert [held(budget) for budget in root.walk()] == [(0, 0)] * 4
    assert root.snapshot().waiting == 0
