"""The sans-I/O order of a shutdown's steps, on random trees with random ties."""

import random
from math import inf

import pytest

from actors._model.stopping._order import Step, StopOrder, Tie
from actors._model.stopping._policy import StopPolicy
from tests._scale import scaled

TIMES = StopPolicy(began=0, deadline=29)


def random_tree(rng):
    """Return the root and the other steps."""
    steps = [Step()]
    for number in range(rng.randint(1, 15)):
        steps.append(Step(rng.choice([steps[0], rng.choice(steps)])))
        steps[-1].members.append(number)
    return steps[0], steps[1:]


def lineage(step):
    return [] if step is None else [step, *lineage(step.parent)]


def simulate(root, durations):
    """Return when each step is asked to stop."""
    order, now, asked = StopOrder(root, began=0), 0, {}
    while not order.has_asked_all:
        now = max(now, min([order.next_turn(TIMES), *(asked[step] + durations[step] for step in order.running)]))
        assert now < TIMES.deadline, "a step would never be asked"
        for step in [step for step in order.running if asked[step] + durations[step] <= now]:
            order.finish(step, now)
        for step in order.advance(now, TIMES):
            assert step not in asked
            asked[step] = now
    return asked


@pytest.mark.parametrize("seed", range(scaled(4, 100)))
def test_steps_that_fit_wait_for_their_children_and_their_users(seed):
    rng = random.Random(seed)
    for _ in range(50):
        root, steps = random_tree(rng)
        branches = rng.sample(root.children, len(root.children))  # Ties that follow one order form no cycle.
        ranks = {step: branches.index(lineage(step)[-2]) for step in steps}
        ties = [(one, other) for one in steps for other in steps if ranks[one] < ranks[other] and rng.random() < 0.2]
        for one, other in ties:
            one.precede(other, rng.choice([Tie.REFERENCE, Tie.NEEDS]))
        durations = {step: rng.choice([0, 0.1, 1.3]) for step in steps}
        asked = simulate(root, durations)
        for first, then in [*ties, *((step, step.parent) for step in steps if step.parent is not root)]:
            assert asked[first] + durations[first] <= asked[then]


@pytest.mark.parametrize("seed", range(scaled(4, 100)))
def test_every_step_is_asked_in_time_despite_cycles_and_stuck_steps(seed):
    rng = random.Random(seed)
    for _ in range(50):
        root, steps = random_tree(rng)
        for step in steps:
            step.timeout, step.is_overdue = rng.choice([None, None, None, 2, 100]), rng.random() < 0.2
            for other in rng.sample(steps, min(len(steps), rng.randint(0, 2))):
                step.precede(other, rng.choice(list(Tie)))
        assert simulate(root, {step: rng.choice([0, 1, 10, inf]) for step in steps}).keys() == set(steps)


def test_needs_outweighs_a_reference_in_a_cycle():
    root = Step()
    earlier, later = Step(root), Step(root)
    for step in earlier, later:
        step.members.append("actor")
    earlier.precede(later, Tie.NEEDS)
    later.precede(earlier, Tie.REFERENCE)
    assert simulate(root, {earlier: 5, later: 5}) == {earlier: 0, later: 5}
