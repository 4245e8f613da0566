"""Following asks backward never hides a deadlock that a search of the whole wait-for graph would report."""

import logging
import random
from contextlib import suppress

import pytest
import trio

from actors import ActorError, AskCycle, Child, Group, Mailbox, WouldDeadlock, one_for_all, open_system
from actors._model.core._deadlock import _edges_of, _may_form_cycle
from actors.testing import run_virtual
from lifecycle import Budget
from tests._scale import scaled
from tests.actors._systems import Crash, Do, Doer, cell_of


def awaited_by(start):
    """Return the actors that the search of 0.7.0 would reach from `start`."""
    reached, todo = set(), [start]
    while todo:
        new = {cell for edge in _edges_of(todo.pop()) for cell in edge} - reached
        reached |= new
        todo += new
    return reached


class Worker(Doer):
    """An actor whose handlers and hooks wait for other actors at random."""

    mailbox = Mailbox(limit=2)

    def __init__(self, world, depth=0):
        self.world, self.depth = world, depth

    async def started(self):
        await self.world.act(self, self.depth)

    async def stopping(self, _reason):
        await self.world.act(self, 1)

    async def restarting(self, _cause):
        await self.world.act(self, 1)


class World:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.refs, self.roots, self.missed = [], [], []
        self.cycles = 0
        self.is_running = False
        self.group = Group("workers")
        self.router = self.group.round_robin()

    async def act(self, actor, depth):
        if depth and self.is_running:
            with trio.move_on_after(5), suppress(ActorError):
                await trio.sleep(self.random.random() / 4)
                self.check_all_pairs()
                try:
                    await self._wait(actor, depth)
                except AskCycle, WouldDeadlock:
                    self.cycles += 1

    def check_all_pairs(self):
        for target in (cell for root in self.roots for cell in root.subtree()):
            self.missed += [(one.path, target.path) for one in awaited_by(target) if not _may_form_cycle(one, target)]

    def message(self, depth):
        async def handle(actor):
            await self.act(actor, depth)
            if self.random.random() < 0.03 and actor.context.ref in self.group.members:
                raise Crash

        return Do(handle)

    async def _wait(self, actor, depth):
        target, msg = self.random.choice([ref for ref in self.refs if ref.alive] or self.refs), self.message(depth - 1)
        match self.random.randrange(14):
            case 0 | 1:
                for _ in range(3):
                    await target.send(msg)
            case 2:
                for _ in range(4):
                    await self.router.send(msg)
            case 3:
                async with trio.open_nursery() as nursery:
                    for _ in range(3):
                        nursery.start_soon(self.act, actor, depth - 1)
            case 4:
                self.refs.append(await actor.context.spawn(Worker, self, depth - 1))
            case 5:
                await target.wait_stopped()
            case 6 if target not in self.group.members:
                await self.random.choice([target.stop, target.drain, target.kill])()
            case _:
                await target.ask(msg)

    async def run(self):
        async with open_system() as system:
            supervision = await system.supervise(one_for_all(max_restarts=10_000), *[Child(Worker, self)] * 2)
            for ref in supervision.children():
                self.group.join(ref)
            others = [await system.spawn(Worker, self) for _ in range(6)]
            budgets = [Budget.root(name, count=2) for name in "ab"]  # They block senders before a mailbox is full.
            others += [await system.spawn(Worker, self, mailbox=Mailbox(budget=budget)) for budget in budgets]
            self.refs += [*self.group.members, *others]
            self.roots += map(cell_of, (supervision.ref, *others))
            self.is_running = True
            for _ in range(60):
                with suppress(ActorError):
                    self.random.choice(self.refs).tell(self.message(4))
                await trio.sleep(self.random.random())
            self.is_running = False
            await trio.sleep(60)


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("seed", range(scaled(3, 30, soak=1000)))
def test_the_search_is_skipped_only_if_it_could_find_no_cycle(caplog, seed):
    caplog.set_level(logging.CRITICAL, "tenure")
    run_virtual((world := World(seed)).run, seed=seed)
    assert world.missed == []
    assert world.cycles > 0
