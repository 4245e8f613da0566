"""Model test of supervision trees: operations overlap with backoffs, slow starts, slow hooks and the shutdown.

Leaves set timers, run tasks and watch each other. A run collects what contradicts these properties:

- order: a termination notice arrives once, after the messages that its actor sent.
- isolation: no tick, notice or task of an old instance reaches the new one.
- identity: an actor keeps its ref and mailbox, unless it was stopped, is temporary or exceeded a restart limit.
- liveness: permanent children run again, in start order, and a shutdown processes or reports their messages.
"""

import logging
from collections import Counter
from contextlib import suppress

import attrs
import pytest
import trio
from hypothesis import example, given, settings, strategies as st

from actors import (
    ActorStopped,
    Backoff,
    Child,
    ChildEnded,
    NoSuchActor,
    RestartLimitExceeded,
    StartFailed,
    Supervisor,
    SystemStopped,
    one_for_all,
    one_for_one,
    rest_for_one,
)
from actors.testing import run_virtual
from tests._scale import scaled
from tests.actors._systems import Crash, Doer
from tests.actors._trees import calls, raises, sleeps, small_system

UNLIMITED = 1000
ERRORS = {"crash": Crash, "fail_start": Crash, "resume": KeyError, "escalate": IndexError}
ENDS = ["stop", "drain", "kill"]
OPERATIONS = [*ERRORS, *ENDS, *["crash", "watch"] * 2, "quit", "busy", "stuck", "add", "add_temporary", "fail_factory"]


@attrs.frozen
class Leaf:
    restart: str = "permanent"
    delay: float = 0
    """The duration of each hook."""
    shutdown: float | None = None


@attrs.frozen
class Tree:
    kind: object
    children: list
    max_restarts: int = UNLIMITED
    backoff: Backoff | None = None
    restart: str = "permanent"
    shutdown: float | None = None
    on_escalate: str = "restart"
    """The directive for the operation "escalate", whether it fails a leaf or a nested supervisor."""
    on_limit: str = "restart"

    def strategy(self):
        on = {KeyError: "resume", IndexError: self.on_escalate, RestartLimitExceeded: self.on_limit}
        return self.kind(self.max_restarts, 5, self.backoff, on)


@attrs.define(eq=False)
class Node:
    """A place in the tree. A replacement gives it another `Life`."""

    spec: Leaf | Tree
    path: str
    parent: Node | None
    is_declared: bool
    children: list = attrs.Factory(list)
    life: Life | None = None
    instance: object = None
    failing_starts: int = 0
    failures: int = 0
    """An upper bound for the number of failures at or below this place."""

    def count_failure(self):
        self.failures += 1
        if self.parent:
            self.parent.count_failure()

    def fail_if_ordered(self):
        if self.failing_starts:
            self.failing_starts -= 1
            self.count_failure()
            raise Crash

    def walk(self):
        return [self, *(node for child in self.children if child.is_declared for node in child.walk())]


@attrs.define(eq=False)
class Life:
    """The recorded history of one ref."""

    node: Node
    ref: object
    parent: Life | None
    has_started: bool = False
    has_quit: bool = False
    removed_by: set = attrs.Factory(set)
    accepted: int = 0
    handled: list = attrs.Factory(list)
    watchers: set = attrs.Factory(set)
    unread: Counter = attrs.Factory(Counter)
    """The number of queued messages from each sender."""

    def lineage(self):
        return [self, *(self.parent.lineage() if self.parent else ())]

    async def may_end(self, ignoring=()):
        for life in self.lineage():
            spec = life.node.spec
            if life.removed_by - set(ignoring) or not life.has_started or spec.restart == "temporary":
                return True
            if life.has_quit and spec.restart == "transient":
                return True
            is_past_limit = life.parent and life.parent.node.failures > life.parent.node.spec.max_restarts
            if is_past_limit and not life.ref.alive and (life.has_quit or (await life.ref.wait_stopped()).failed):
                return True
        return False


class Worker(Doer):
    def __init__(self, world, node):
        self.world, self.node = world, node
        self.watched = set()

    async def started(self):
        world, node = self.world, self.node
        self.life = life = world.life_of(node)
        world.expect(node.instance is None, "isolation", node, "overlaps with its old instance")
        world.check_start_order(node)
        self.context.start_soon(self.run_task)
        self.set_timer(3)
        await trio.sleep(node.spec.delay)
        node.fail_if_ordered()
        node.instance = self
        while life and not life.has_started:  # A supervisor has started when its last child has.
            life.has_started = True
            is_last = life.parent and life.node is life.parent.node.children[len(life.parent.node.spec.children) - 1]
            life = life.parent if is_last else None

    async def run_task(self):
        try:
            await trio.sleep_forever()
        finally:
            self.world.expect(self.node.instance in (None, self), "isolation", self.node, "overlaps with an old task")

    def set_timer(self, left):
        def tick(actor):
            self.world.expect(actor is self, "isolation", self.node, "got an old tick")
            if left:
                actor.set_timer(left - 1)

        self.context.send_after(0.3, calls(tick))

    def watch(self, other):
        def notice(actor):
            self.world.expect(actor is self, "isolation", self.node, "got an old notice")
            self.world.expect(other in self.watched, "order", self.node, "got a second notice")
            self.world.expect(not self.life.unread[other], "order", self.node, "got an early notice")
            self.watched.discard(other)

        if other is not self.life and other not in self.watched:
            self.watched.add(other)
            other.watchers.add(self.life)
            self.context.watch(other.ref, as_=calls(notice))

    def tell_watchers(self):
        for watcher in self.life.watchers:
            watcher.unread[self.life] += 1
            watcher.ref.tell(calls(lambda actor: actor.life.unread.subtract([self.life])))

    def quit(self):
        self.life.has_quit = True
        self.context.drain()

    async def restarting(self, cause):
        await trio.sleep(self.node.spec.delay)
        self.node.instance = None

    async def stopping(self, reason):
        await self.restarting(None)
        self.tell_watchers()


class World:
    def __init__(self):
        self.nodes, self.lives, self.violations = [], [], []
        self.is_draining = False

    def expect(self, condition, name, node, problem):
        if not condition:
            self.violations.append((name, f"{node.path} {problem} at {trio.current_time():.1f} s"))

    def check_start_order(self, node):
        if node.is_declared and not self.is_draining:  # In a drain, each child restarts alone.
            nodes = (node if node.parent.spec.kind is one_for_one else node.parent).walk()
            running = [
                later.path
                for later in nodes[nodes.index(node) + 1 :]
                if isinstance(later.instance, Worker)
                # No restart waits for a child that has stopped permanently and is in its last hook.
                and all(life.node.spec.restart == "permanent" for life in later.life.lineage())
            ]
            self.expect(not running, "liveness", node, f"starts after {running}")

    def declare(self, spec, parent, *, is_declared=True):
        node = Node(spec, f"{parent.path if parent else ''}/{len(self.nodes)}", parent, is_declared)
        self.nodes.append(node)
        if parent:
            parent.children.append(node)
        for child in getattr(spec, "children", ()):
            self.declare(child, node)
        return node

    def child_for(self, node):
        options = {"name": node.path.rpartition("/")[2], "restart": node.spec.restart, "shutdown": node.spec.shutdown}
        if isinstance(node.spec, Leaf):
            return Child(Worker, self, node, **options)
        children = [self.child_for(child) for child in node.children]

        def create():
            self.check_start_order(node)
            node.fail_if_ordered()
            node.instance = Supervisor(node.spec.strategy(), *children)
            return node.instance

        return Child(create, **options)

    def life_of(self, node):
        """Return the life of the actor that is at this place now, or else of the last one."""
        with suppress(NoSuchActor):
            ref = self.system.find(node.path, Worker if isinstance(node.spec, Leaf) else Supervisor)
            if node.life is None or node.life.ref is not ref:
                node.life = Life(node, ref, node.parent and self.life_of(node.parent))
                self.lives.append(node.life)
        return node.life

    async def add(self, parent, spec):
        with suppress(ActorStopped, StartFailed, SystemStopped):  # the supervisor is down
            start = parent.instance.start_child if parent.parent else self.supervision.start
            await start(self.child_for(self.declare(spec, parent, is_declared=False)))

    async def apply(self, nursery, operation, index, other):
        nodes = [node for node in self.nodes[1:] if node.life]
        leaves = [node for node in nodes if isinstance(node.spec, Leaf)]
        leaf = leaves[index % len(leaves)]
        life = self.life_of(leaf)
        if operation.startswith("add"):
            spec = Leaf("permanent" if operation == "add" else "temporary", other % 2 / 5)
            nursery.start_soon(self.add, leaf.parent, spec)
        elif operation == "fail_factory":
            leaf.parent.failing_starts += 1
        elif operation in ENDS:
            life = self.life_of(nodes[index % len(nodes)])
            life.removed_by.add(operation)
            self.is_draining |= operation == "drain"
            with trio.move_on_after(0):  # request it without waiting
                await getattr(life.ref, operation)()
        elif not any(each.removed_by for each in life.lineage()):
            leaf.failing_starts += operation == "fail_start"
            if operation in (*ERRORS, "quit"):
                leaf.count_failure()
            if operation in ERRORS:
                message = raises(ERRORS[operation]())
            elif operation == "watch":
                message = calls(lambda actor: actor.watch(self.life_of(leaves[other % len(leaves)])))
            else:
                message = {"quit": calls(Worker.quit), "busy": sleeps(1), "stuck": sleeps(7)}[operation]
            life.ref.tell(message)
            self.send_number(life)

    def send_number(self, life):
        letters = self.system.dead_letters.count
        life.ref.tell(calls(lambda _, number=life.accepted: life.handled.append(number)))
        # A mailbox is closed while its actor quits.
        life.accepted += letters == self.system.dead_letters.count or not life.has_quit

    async def check_settled(self):
        for life in list(self.lives):
            if life.removed_by:
                self.expect(not life.ref.alive, "liveness", life.node, "did not stop")
            elif not life.ref.alive:
                self.expect(await life.may_end(), "identity", life.node, "lost its ref")
            elif isinstance(life.node.spec, Leaf):
                with trio.move_on_after(0.01) as scope:
                    watched = await life.ref.ask(calls(lambda actor: actor.watched))
                    self.expect(all(other.ref.alive for other in watched), "order", life.node, "got no notice")
                self.expect(not scope.cancelled_caught, "liveness", life.node, "does not answer")
                self.expect(len(life.handled) == life.accepted, "identity", life.node, "lost messages")
        for node in self.nodes[0].walk()[1:]:
            life = self.life_of(node)
            if node.spec.restart == "permanent" and life.parent.ref.alive and not life.removed_by:
                self.expect(life.ref.alive, "liveness", node, "was not replaced")

    async def check_ended(self, ending):
        reported = {node.name for node in self.system.report.walk() if not node.outcomes.is_healthy()}
        for life in self.lives:
            node = life.node
            self.expect(life.handled == sorted(set(life.handled)), "identity", node, "reordered or repeated messages")
            self.expect(not isinstance(node.instance, Worker), "isolation", node, "got no final hook")
            if len(life.handled) != life.accepted and not await life.may_end(ignoring=["drain"]):
                # Outside a shutdown, the drain of a supervisor gives each child only its own timeout.
                exit_ = await life.ref.wait_stopped()
                is_late = any(each.removed_by for each in life.lineage()[1:]) and exit_.kind == "killed"
                is_reported = any(each.ref.name in reported for each in life.lineage())
                is_excused = is_late and is_reported
                self.expect(is_excused or ending in ("stop", "kill"), "identity", node, f"lost messages: {exit_}")

    async def run(self, tree, script, ending):
        root = self.declare(tree, None)
        async with small_system(shutdown_within=10_000) as self.system:
            children = [self.child_for(node) for node in root.children]
            self.supervision = await self.system.supervise(tree.strategy(), *children, name="0")
            needed = self.nodes[-1].life
            pool = await self.system.pool(Doer, size=2, needs=[needed.ref])
            async with trio.open_nursery() as nursery:
                for operation, index, other, pause in script:
                    await self.apply(nursery, operation, index, other)
                    if pause is not None:
                        await trio.sleep(pause)
            if ending == "settle":
                await trio.sleep(1000)
                await self.check_settled()
            if not any(life.removed_by for life in needed.lineage()):
                for message in sleeps(2), raises(), calls(lambda _: self.send_number(needed)):
                    pool.broadcast(message)  # The members restart during the shutdown, and then use the leaf.
            self.is_draining = True
            shutdown_at = trio.current_time()
            if ending in ("stop", "kill"):
                getattr(self.system, ending)()
        self.expect(trio.current_time() - shutdown_at < 300, "liveness", root, "stopped late")
        await self.check_ended(ending)


def violations_of(tree, script, ending, seed):
    world = World()
    logging.disable(logging.ERROR)  # formatting tracebacks would take most of the time
    try:
        run_virtual(lambda: world.run(tree, script, ending), seed=seed)
    except RestartLimitExceeded:
        assert world.nodes[0].failures > tree.max_restarts
    finally:
        logging.disable(logging.NOTSET)
    return world.violations


RESTARTS = st.sampled_from(["permanent"] * 6 + ["transient", "temporary"])
SHUTDOWNS = st.sampled_from([None, None, 0.1])
LEAVES = st.builds(Leaf, RESTARTS, st.sampled_from([0, 0.2]), SHUTDOWNS)
STEPS = st.tuples(
    st.sampled_from(OPERATIONS), st.integers(0, 11), st.integers(0, 11), st.sampled_from([None, 0, 0, 0.1, 0.2, 0.5, 3])
)


def trees(depth, limits=(UNLIMITED, UNLIMITED, 0, 1)):
    return st.builds(
        Tree,
        st.sampled_from([one_for_one, one_for_all, rest_for_one]),
        st.lists(LEAVES if depth == 1 else LEAVES | trees(depth - 1), min_size=1, max_size=3),
        st.sampled_from(limits),
        st.sampled_from([None, Backoff(1, max=2)]),
        RESTARTS if depth < 3 else st.just("permanent"),
        SHUTDOWNS,
        st.sampled_from(["escalate"] * 2 * (depth < 3) + ["restart", "resume"]),
        st.sampled_from(["restart", "restart", "resume"]),
    )


TREES = trees(3, limits=(UNLIMITED, UNLIMITED, UNLIMITED, 3))
PAIR = [Leaf(), Leaf(delay=0.2)]
ADDED_IN_BACKOFF = [("crash", 0, 0, 1), ("add", 0, 0, 0.1), ("add", 0, 0, 0.1), ("crash", 2, 0, 1)]


@pytest.mark.actor_system(unread_failures=(ChildEnded, Crash, IndexError, KeyError))
@settings(max_examples=scaled(40, 400), deadline=None)
@example(Tree(rest_for_one, PAIR, backoff=Backoff(5)), ADDED_IN_BACKOFF, "settle", 0)
@example(Tree(one_for_one, PAIR), [("watch", 0, 1, 0.1), ("stop", 1, 0, 0)], "settle", 0)
@example(Tree(one_for_one, PAIR), [("busy", 0, 0, None), ("crash", 0, 0, 0)], "settle", 0)
@example(Tree(one_for_all, [Leaf(), Tree(one_for_one, PAIR)]), [("crash", 0, 0, 0)], "settle", 0)
@example(Tree(one_for_one, [Tree(one_for_one, [Leaf()])]), [("crash", 0, 0, None)], "drain", 0)
@example(
    Tree(one_for_one, [Tree(one_for_all, [Leaf(), *PAIR], backoff=Backoff(1))]),
    [("crash", 0, 0, None), ("watch", 0, 1, 0.1)],
    "drain",
    0,
)
@given(
    TREES, st.lists(STEPS, min_size=1, max_size=20), st.sampled_from(["settle", "settle", *ENDS]), st.integers(0, 1000)
)
def test_tree_keeps_order_isolation_identity_and_liveness(tree, script, ending, seed):
    assert violations_of(tree, script, ending, seed) == []
