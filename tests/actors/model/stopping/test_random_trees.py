"""Random trees of slow, stuck and dependent actors lose no result that fits the time, and commit no half-done work."""

import itertools
import random

import attrs
import pytest
import trio

from actors import Actor, Child, Supervisor, handles, one_for_all, one_for_one, open_system
from tests._scale import scaled

from ._actors import Save, Store, Worker, idle, transaction


@attrs.define
class Ledger:
    """One transaction, and the number of handlers under it that have begun and not finished."""

    unfinished: int = 0
    outcomes: list = attrs.Factory(list)


class Owner(Actor):
    def __init__(self, ledger, children):
        self.ledger, self.children = ledger, children

    async def started(self):
        if self.context.ref.generation == 1:
            await self.context.enter(transaction(self.ledger.outcomes))
            await self.context.supervise(one_for_one(), *self.children)


class Accountant(Worker):
    def __init__(self, ledgers, *args):
        super().__init__(*args)
        self.ledgers = ledgers

    async def started(self):
        if self.context.ref.generation == 1:
            await super().started()
        else:
            self.store = None

    @handles(int)
    async def work(self, number):
        for ledger in self.ledgers:
            ledger.unfinished += 1
        await trio.sleep(self.seconds)
        await self.save((self.context.name, number))
        for ledger in self.ledgers:
            ledger.unfinished -= 1


class Tree:
    """A random tree. Each worker finishes within 20 s, and reports to a store that has started before it."""

    def __init__(self, seed, flushes=(0, 0.2, 0.5), durations=(0.1, 0.7, 1, 2.5, 4)):
        self.random, self.flushes, self.durations = random.Random(seed), flushes, durations
        self.names = (f"actor{number}" for number in itertools.count())
        self.stores, self.ledgers, self.disk, self.expected = [], [], [], set()
        self.has_stuck_actor = False
        self.children = [self.store(""), *self.level("", (), 3)]

    def store(self, path):
        name = next(self.names)
        self.stores.append(f"{path}/{name}")
        return Child(Store, self.disk, self.random.choice(self.flushes), name=name)

    def level(self, path, ledgers, depth):
        choice, children = self.random.choice, []
        for _ in range(self.random.randint(1, 5)):
            name = next(self.names)
            match choice(["store", "idle", "worker"] * 3 + ["stuck"] + ["supervisor", "owner"] * depth):
                case "store":
                    children.append(self.store(path))
                case "idle":
                    children += idle(choice([1, 3, 8, 30]))
                case "worker":
                    seconds = choice(self.durations)
                    count = self.random.randint(1, int(20 / seconds))
                    self.expected.update((name, number) for number in range(count))
                    how = choice(["tell", "send", "ask"])
                    children.append(Child(Accountant, ledgers, count, seconds, choice(self.stores), how, name=name))
                case "stuck":
                    self.has_stuck_actor = True
                    work = choice([(1, 1e6, None), (100, 0.93, None), (100, 0.93, choice(self.stores))])
                    children.append(Child(Accountant, ledgers, *work, name=name))
                case "supervisor":
                    children.append(Child(Supervisor, one_for_one(), *self.level(path, ledgers, depth - 1)))
                case "owner":
                    self.ledgers.append(ledger := Ledger())
                    below = self.level(f"{path}/{name}", (*ledgers, ledger), depth - 1)
                    children.append(Child(Owner, ledger, below, name=name))
        return children

    def check_transactions(self):
        for ledger in self.ledgers:
            assert len(ledger.outcomes) == 1
            assert not (ledger.unfinished and ledger.outcomes == ["commit"]), "interrupted work was committed"


async def crashes(inbox):
    async for _ in inbox:
        raise OSError


SEEDS = range(scaled(10, 150))


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("how", ["shutdown", "drain"])
async def test_stop_keeps_results_that_fit_and_rolls_back_the_rest(autojump_clock, how, seed):
    tree = Tree(seed)
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), *tree.children)
        if how == "drain":
            with trio.fail_after(300):
                await supervision.ref.drain()
        began = trio.current_time()
    assert trio.current_time() - began <= 30
    assert not tree.expected - set(tree.disk), "results were lost"
    tree.check_transactions()
    if how == "shutdown":
        assert system.report.is_healthy() != tree.has_stuck_actor
    if not tree.has_stuck_actor:
        assert all(ledger.outcomes == ["commit"] for ledger in tree.ledgers)


SLOW = (0.1, 0.7, 2.5, 6, 10, 18)
"""The durations of handlers. No rule can tell the longest from stuck ones."""


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("how", ["shutdown", "drain"])
async def test_slow_handlers_deliver_their_results(autojump_clock, how, seed):
    tree = Tree(seed, durations=SLOW)
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), *tree.children)
        if how == "drain":
            await supervision.ref.drain()
    tree.check_transactions()
    senders_with_losses = {name for name, _ in tree.expected - set(tree.disk)}
    assert not senders_with_losses
    assert tree.has_stuck_actor or system.report.is_healthy()


async def stage(inbox, recipient, seconds, how):
    async for msg in inbox:
        await trio.sleep(seconds)
        await recipient.send(msg) if how == "send" else recipient.tell(msg)


@pytest.mark.parametrize("seed", range(scaled(40, 300)))
async def test_separately_started_actors_deliver_their_results(autojump_clock, seed):
    rng, disk, expected = random.Random(seed), [], set()

    async def start(*args):
        match rng.choice(["spawn", "pool", "supervise"]):
            case "spawn":
                return await system.spawn(*args)
            case "pool":
                return await system.pool(*args, size=3)
        return await (await system.supervise(one_for_one())).start(Child(*args))

    async with open_system() as system:
        # Each recipient has the time that a message takes from there to its store.
        recipients = [(await start(Store, disk, rng.choice([0, 0.5, 2])), 0) for _ in range(rng.randint(1, 3))]
        for source in range(rng.randint(1, 4)):
            (recipient, latency), seconds = rng.choice(recipients), rng.choice(SLOW)
            ref = await start(
                stage, recipient, seconds, "tell" if seconds + latency > 7 else rng.choice(["tell", "send"])
            )
            for number in range(rng.randint(1, max(1, int(5 / (seconds + latency))))):
                ref.tell(Save((source, number)))
                expected.add((source, number))
            if seconds < 1:
                recipients.append((ref, latency + seconds))
    assert (sorted(disk), system.report.is_healthy()) == (sorted(expected), True)


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("seed", SEEDS)
async def test_group_restart_rolls_back_exactly_the_interrupted_transactions(autojump_clock, seed):
    tree = Tree(seed)
    async with open_system() as system:
        supervision = await system.supervise(one_for_all(), *tree.children, Child(crashes))
        await trio.sleep(tree.random.uniform(0, 20))
        supervision.children()[-1].tell("crash")
        await trio.sleep(200)
        tree.check_transactions()
        if not any(ledger.unfinished for ledger in tree.ledgers):
            owners = [child for child in tree.children if child.body is Owner]  # Those below them were killed.
            assert all(owner.args[0].outcomes == ["commit"] for owner in owners)
        system.kill()
