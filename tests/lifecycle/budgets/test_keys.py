"""Closing and retiring budget keys, and reusing their names."""

from math import inf

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from lifecycle import Budget, BudgetClosed, BudgetedQueue, BudgetExhausted, BudgetRefusal, Permit, Rejected
from lifecycle._budgets._key import KeyRetirement
from tests.lifecycle._budgets import held


@pytest.mark.row("runtime:R96")
def test_closed_key_rejects_every_admission_method() -> None:
    root = Budget.root("root", count=10)
    key = root.key("tenant", count=5)
    escaped = key.budget
    below = escaped.child("below")
    inner = below.key("inner")
    outside = root.child("outside")
    permit, foreign = below.reserve(7), outside.reserve()
    key.close()
    key.close()
    assert key.closed
    for budget in (escaped, below, inner.budget):
        assert budget.snapshot().closed
        for control in (False, True):
            with pytest.raises(BudgetClosed) as caught:
                budget.reserve(control=control)
            assert (caught.value.path, caught.value.closed) == (budget.path, "root/tenant")
        assert budget.try_reserve() is None
        with pytest.raises(BudgetClosed):
            budget.child("new")
        with pytest.raises(BudgetClosed):
            budget.key("new")
    assert held(escaped) == held(below) == (1, 7)
    permit.release()  # A closed key still takes its permits back.
    assert held(escaped) == held(below) == (0, 0)
    foreign.release()
    assert held(root) == (0, 0)
    assert not root.snapshot().closed
    root.reserve().release()


@pytest.mark.row("runtime:R96")
async def test_closing_a_key_fails_its_waiters() -> None:
    root = Budget.root("root", count=2)
    key = root.key("tenant", count=1)
    queue: BudgetedQueue[str] = BudgetedQueue(key.budget.child("queue"), policy="wait")
    errors: list[BudgetClosed] = []

    async def acquire() -> None:
        with pytest.raises(BudgetClosed) as caught:
            await key.budget.acquire()
        errors.append(caught.value)

    async def push() -> None:
        with pytest.raises(BudgetClosed) as caught:
            await queue.push("item")
        errors.append(caught.value)

    with key.budget.reserve():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(acquire)
            nursery.start_soon(push)
            await wait_all_tasks_blocked()
            key.close()
    assert {error.closed for error in errors} == {"root/tenant"}
    assert {error.item for error in errors} == {None, "item"}
    with pytest.raises(BudgetClosed):
        await key.budget.acquire()
    rejected = queue.try_push("late")
    assert isinstance(rejected, Rejected)
    assert isinstance(rejected.error, BudgetClosed)


@pytest.mark.row("runtime:R96")
async def test_retire_waits_for_held_permits_and_is_idempotent(autojump_clock: trio.testing.MockClock) -> None:
    root = Budget.root("root")
    key = root.key("tenant")
    first = key.budget.reserve(5)
    below = key.budget.child("below")
    second, third = below.reserve(3), below.reserve()
    first.release()
    assert await key.retire(trio.current_time() + 1) == KeyRetirement(False, 2, 3)
    assert trio.current_time() == pytest.approx(1)
    assert await key.retire(until=-inf) == KeyRetirement(False, 2, 3)
    with pytest.raises(BudgetRefusal, match="is already registered") as caught:
        root.key("tenant")
    assert f"(generation {key.generation})" in str(caught.value)
    with trio.move_on_after(1):
        await key.retire()
    retired: list[KeyRetirement] = []

    async def retire() -> None:
        retired.append(await key.retire())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(retire)
        await wait_all_tasks_blocked()
        third.release()
        await wait_all_tasks_blocked()
        assert retired == []
        second.release()
    assert retired == [KeyRetirement(True, 0, 0)]
    assert await key.retire() == KeyRetirement(False, 0, 0)
    assert root.key("tenant").generation > key.generation


@pytest.mark.row("runtime:R96")
async def test_a_stale_generation_neither_charges_nor_releases_a_newer_one() -> None:
    root = Budget.root("root", key_capacity=1)
    old = root.key("tenant", count=1)
    escaped = old.budget
    assert (await old.retire(-inf)).released  # with no permits held, the deadline is irrelevant
    new = root.key("tenant", count=1)
    permit = new.budget.reserve()
    for _ in range(2):
        assert await old.retire(-inf) == KeyRetirement(False, 0, 0)
    assert not new.closed
    assert held(new.budget) == (1, 0)
    with pytest.raises(BudgetClosed):
        escaped.reserve()
    with pytest.raises(BudgetRefusal, match="is already registered"):
        root.key("tenant")
    assert [budget.path for budget in root.walk()] == ["root", "root/tenant"]
    permit.release()
    assert (await new.retire()).released


@pytest.mark.row("runtime:R96")
async def test_tree_is_limited_to_4096_keys_and_retiring_frees_one() -> None:
    root = Budget.root("root")
    deep = root.child("deep")
    keys = [(root if number % 2 else deep).key(f"k{number}") for number in range(4096)]
    with pytest.raises(BudgetRefusal, match="Cannot register budget key") as caught:
        root.key("more")
    assert "'root/more': the limit is 4096 keys" in str(caught.value)
    keys[7].close()  # a closed key counts until it is retired
    with pytest.raises(BudgetRefusal, match="Cannot register budget key"):
        root.key("more")
    await keys[7].retire()
    root.key("more")
    with pytest.raises(BudgetRefusal, match="Cannot register budget key"):
        root.key("k7")
    Budget.root("other").key("more")


async def test_retiring_a_key_retires_its_descendants() -> None:
    root = Budget.root("root", key_capacity=3)
    outer = root.key("outer")
    inner = outer.budget.child("between").key("inner")
    innermost = inner.budget.key("innermost")
    assert (await outer.retire()).released
    for key in (innermost, inner, outer):
        assert await key.retire() == KeyRetirement(False, 0, 0)
    again = [root.key(f"k{number}") for number in range(3)]
    assert len({key.generation for key in (*again, outer, inner, innermost)}) == 6
    with pytest.raises(BudgetRefusal, match="Cannot register budget key"):
        root.key("one more")


async def test_retired_generations_do_not_leak() -> None:
    root = Budget.root("root", count=2, key_capacity=1)
    for generation in range(1, 1001):
        key = root.key("tenant", count=1)
        assert key.generation == generation
        permit: Permit = key.budget.reserve(1)
        with pytest.raises(BudgetExhausted):
            key.budget.reserve()
        permit.release()
        assert (await key.retire()).released
    assert held(root) == (0, 0)
    assert [budget.name for budget in root.walk()] == ["root"]
