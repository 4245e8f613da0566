"""Random systems against a model: if the work and the hooks fit in the time, nothing is lost, and any loss is reported.

The model knows only how long each handler and hook takes, and to whom it sends. It knows nothing of the stop order.
"""

import random

import attrs
import pytest
import trio

from actors import Actor, ActorStopped, Child, NoMembers, Supervision, Supervisor, handles, one_for_one, open_system
from tests._scale import scaled

CUTOFF, WORK_DEADLINE = 21.75, 29


@attrs.define(eq=False)
class Node:
    """The model of one actor."""

    parent: Node | None
    is_function: bool
    start: str
    seconds: float
    """The duration of each handler."""
    hook: float | None
    """The duration of its stop code. With one, it keeps its rows until then."""
    flushes_to: Node | None = None
    """The actor to which the stop code sends the rows, instead of the disk. This one gets its ref as an argument."""
    forwards_to: Node | None = None
    """The actor to which a handler passes each row. That can be any, and the shutdown cannot see the ref."""
    backlog: int = 0
    how: str = "tell"
    ref: object = None
    context: object = None


def generate(rng):
    is_slow = rng.random() < 0.3
    nodes = []
    for _ in range(rng.randint(2, 9)):
        parent = rng.choice([None, rng.choice([None, *(each for each in nodes if each.start != "pool")])])
        hook = rng.choice([None, None, 0, 0.3, 1, 9 if is_slow else 2])
        seconds = rng.choice([0, 0.05, 0.3, 1, 8 if is_slow else 0.1, 40 if is_slow else 0])
        node = Node(parent, rng.random() < 0.3, rng.choice(["spawn", "supervise", "nested", "pool"]), seconds, hook)
        node.backlog, node.how = rng.choice([0, 1, 2, 5]), rng.choice(["tell", "send"])
        nodes.append(node)
    stop_order = list(children_first(nodes, None))
    for position, node in enumerate(stop_order):
        # A hook may send to an actor that had started before it, and that keeps what it gets.
        earlier = [each for each in stop_order[position + 1 :] if nodes.index(each) < nodes.index(node)]
        # A function gets a function's last message only with `needs=`, because either may use the other at its end.
        earlier = [each for each in earlier if not (each.is_function and each in lineage(node))]
        if node.hook is not None and earlier and rng.random() < 0.5:
            node.flushes_to = rng.choice(earlier)
    flush_targets = {node.flushes_to for node in nodes}
    pipeline = rng.sample(nodes, len(nodes))
    for position, node in enumerate(pipeline[:-1]):
        if node not in flush_targets and rng.random() < 0.6:
            node.forwards_to = rng.choice(pipeline[position + 1 :])
    return nodes


def children_first(nodes, parent):
    for node in reversed([each for each in nodes if each.parent is parent]):
        yield from children_first(nodes, node)
        yield node


def lineage(node):
    return [] if node is None else [node, *lineage(node.parent)]


def fits(nodes):
    """Return whether all is done in time, even if the actors take turns."""
    work, stopping = 0, sum(node.hook or 0 for node in nodes)
    for origin in nodes:
        node = origin
        work += origin.backlog * node.seconds
        while node.forwards_to is not None:
            node = node.forwards_to
            work += origin.backlog * node.seconds
        while node.flushes_to is not None:
            node = node.flushes_to
            stopping += origin.backlog * node.seconds
    return work < CUTOFF and stopping < (WORK_DEADLINE - work) * 3 / 4


class Stage(Actor[tuple]):
    def __init__(self, node, disk, flush_ref):
        self.node, self.disk, self.flush_ref, self.rows = node, disk, flush_ref, []

    async def started(self):
        self.node.context = self.context

    async def deliver(self, ref, row):
        ref.tell(row) if self.node.how == "tell" else await ref.send(row)

    @handles(tuple)
    async def handle(self, row):
        await trio.sleep(self.node.seconds)
        if self.node.forwards_to is not None:
            await self.deliver(self.node.forwards_to.ref, row)
        else:
            (self.disk if self.node.hook is None else self.rows).append(row)

    async def flush(self):
        await trio.sleep(self.node.hook)
        for row in self.rows:
            self.disk.append(row) if self.flush_ref is None else await self.deliver(self.flush_ref, row)


class StageWithHook(Stage):
    async def stopping(self, reason):
        await self.flush()


async def stage(inbox, node, disk, flush_ref):
    node.context, state = inbox.context, Stage(node, disk, flush_ref)
    async for row in inbox:
        await state.handle(row)
    if node.hook is not None:
        await state.flush()


async def start(system, supervisors, node, disk):
    spawner = system if node.parent is None else node.parent.context
    body = stage if node.is_function else Stage if node.hook is None else StageWithHook
    args = body, node, disk, node.flushes_to and node.flushes_to.ref
    if node.start == "spawn":
        return await spawner.spawn(*args)
    if node.start == "pool":
        return await spawner.pool(*args, size=2)
    if node.parent not in supervisors:
        supervisors[node.parent] = await spawner.supervise(one_for_one())
    supervision = supervisors[node.parent]
    if node.start == "nested":
        supervision = Supervision(await supervision.start(Child(Supervisor, one_for_one())))
    return await supervision.start(Child(*args))


@pytest.mark.actor_system(unread_failures=(ActorStopped, NoMembers))
@pytest.mark.parametrize("seed", range(scaled(4, 50)))
async def test_work_that_fits_is_not_lost_and_any_loss_is_reported(autojump_clock, seed):
    rng, verdicts = random.Random(seed), set()
    for number in range(40):
        nodes, disk, expected, supervisors, is_reported = generate(rng), [], [], {}, False
        try:
            async with open_system(seed=seed) as system:
                for node in nodes:
                    node.ref = await start(system, supervisors, node, disk)
                for index, node in enumerate(nodes):
                    for row in range(node.backlog):
                        expected.append((index, row))
                        node.ref.tell((index, row))
                began = trio.current_time()
        except ExceptionGroup:  # A refused `send` has crashed an actor without a supervisor.
            is_reported = True
        is_reported = is_reported or not system.report.is_healthy()
        is_complete, story = sorted(disk) == expected, f"system {number}: {system.report}"
        assert trio.current_time() - began <= 30.001, story
        assert is_complete or is_reported, story
        assert (is_complete and not is_reported) or not fits(nodes), story
        verdicts.add((fits(nodes), is_complete))
    assert {(True, True), (False, False)} <= verdicts, "the generator no longer covers both outcomes"
