"""The explorer's sans-I/O run queue and strategies."""

from random import Random

import pytest
from hypothesis import given, strategies as st

from actors.testing._explore._run_queue import RANKS, Planned, Priorities, RunQueue, Shuffled, strategy_for


def opened(*moves: tuple[str, int, int], patience: int = 50) -> RunQueue:
    order = RunQueue(Planned(moves), patience)
    order.is_open = True
    return order


def run(order: RunQueue, *tasks: str) -> str:
    """Wake the tasks, and let all run that are ready."""
    for task in tasks:
        order.wake(task)
    done = len(order.steps)
    while len(order.steps) < done + len(tasks):
        order.next()
    return "".join(step.task for step in order.steps[done:])


def test_run_queue_is_fifo_by_default() -> None:
    order = opened()
    assert [run(order, *tasks) for tasks in ("abc", "cab")] == ["abc", "cab"]


def test_rank_applies_from_its_scheduler_step_onward() -> None:
    order = opened(("a", 2, -1))
    assert [run(order, *tasks) for tasks in ("abc", "abc", "abc")] == ["abc", "bca", "bca"]
    assert order.moves == [("a", 2, -1)]


def test_the_lower_rank_waits_longer() -> None:
    assert run(opened(("a", 1, -2), ("b", 1, -1)), *"abc") == "cba"
    assert run(opened(("c", 1, 1)), *"abc") == "cab"


def test_patience_prevents_starvation() -> None:
    order = opened(("slow", 1, -1), patience=3)
    order.wake("slow")
    for _ in range(6):
        order.wake("busy")
        order.next()
    assert [step.task for step in order.steps] == ["busy", "busy", "busy", "slow", "busy", "busy"]


def test_strategy_is_not_consulted_before_the_queue_opens() -> None:
    order = RunQueue(Planned([("a", 1, -1), ("b", 2, -1)]), 50)
    assert run(order, "a", "b") == "ab"
    order.is_open = True
    assert run(order, "b", "a") == "ab"
    assert order.moves == [("b", 2, -1)]


def test_unreached_moves_are_reported() -> None:
    plan = Planned([("a", 1, -1), ("a", 3, -1)])
    order = RunQueue(plan, 50)
    order.is_open = True
    run(order, "a")
    assert plan.missed == (("a", 3),)


@given(st.integers(0, 1000), st.integers(0, 20), st.integers(1, 4))
def test_recorded_moves_reproduce_any_schedule(seed: int, number: int, patience: int) -> None:
    def steps(order: RunQueue) -> list[object]:
        """Simulate tasks that wake each other at random, depending on the execution order so far."""
        order.is_open = True
        story = Random(seed)
        asleep = set("abcdef")
        for _ in range(60):
            for task in sorted(asleep):
                if story.random() < 0.4 or len(asleep) == 6:
                    asleep.remove(task)
                    order.wake(task)
            asleep.add(order.next())
        return list(order.steps)

    first = RunQueue(strategy_for(number, seed, dict.fromkeys("abcdef", 8)), patience)
    assert steps(first) == steps(RunQueue(Planned(first.moves), patience))


def test_priorities_make_the_requested_number_of_changes() -> None:
    strategy = Priorities(Random(1), 2, {"a": 5, "b": 5})
    ranks = [strategy.rank(task, step) or 0 for step in range(1, 6) for task in "ab"]
    assert len([rank for rank in ranks if rank < -RANKS]) == 2
    assert len([rank for rank in ranks if rank]) in (2, 3, 4)  # the first rank of a task may be a change already


@pytest.mark.parametrize("step_counts", [{}, {"a": 3}])
def test_priorities_work_with_incomplete_step_counts(step_counts: dict[str, int]) -> None:
    assert Priorities(Random(1), 3, step_counts).rank("new", 1) is not None


def test_shuffled_ranks_every_step() -> None:
    strategy = Shuffled(Random(1))
    assert len({strategy.rank("a", step) for step in range(100)}) > 90
