"""A large group finds its least loaded member with an index, and picks the member that a scan of all loads would."""

import logging
import random
from contextlib import suppress
from functools import partial

import attrs
import pytest
import trio

from actors import (
    Actor,
    ActorError,
    Child,
    Group,
    Inbox,
    Mailbox,
    MessageRefused,
    Request,
    Router,
    Terminated,
    drop_stale,
    handles,
    one_for_one,
    open_system,
)
from tests._scale import scaled
from tests.actors._policies import policies
from tests.actors._systems import Ask, Crash, Doer, Hold, Note, Recorder, busy, cell_of, outcome_of
from tests.actors.node._pair import open_pair

SIZE = 30


class Scan:
    """The route of 0.7.0: the first member with the least load, counting from the one after the last pick."""

    may_skip_ = True
    start = 0

    def pick(self, _message, members):
        order = [(self.start + step) % len(members) for step in range(len(members))]
        best = min(order, key=lambda position: cell_of(members[position]).load())
        self.start = best + 1
        return members[best]


@attrs.frozen
class Quick(Request[None]):
    pass


@attrs.frozen
class Slow(Request[None]):
    pass


@attrs.frozen
class Urgent(Slow):
    control = True


@attrs.frozen
class Unknown(Request[None]):
    pass


class World:
    """Members that change their loads in every way, and compare the two routers at each opportunity."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.group = Group("members")
        self.routers = self.group.least_loaded(), Router(self.group, Scan())
        self.picks = []

    def compare(self):
        if self.group.members:
            self.picks.append([router.pick(None) for router in self.routers])

    def message(self):
        return self.random.choices([Quick(), Slow(), Urgent(), Unknown()], [8, 8, 1, 1])[0]

    def act(self, context, msg):
        """Do one thing in a handler."""
        self.compare()
        with suppress(ActorError):
            match self.random.randrange(30):
                case 0:
                    raise Crash
                case 1:
                    context.later(msg).set(None)
                case 2:
                    context.stash()
                case 3 | 4:
                    context.unstash_all()
                case 5:
                    context.stop()
                case 6 | 7 | 8 if self.group.members:
                    self.random.choice(self.group.members).tell(Quick())
        self.compare()

    async def sleep(self, scale=1):
        await trio.sleep(self.random.expovariate(1 / scale))
        self.compare()

    async def ask(self, ref):
        with suppress(ActorError, trio.TooSlowError):
            await ref.ask(self.message(), timeout=self.random.expovariate(1))
        self.compare()


class Member(Actor):
    def __init__(self, world):
        self.world = world

    async def started(self):
        await self.world.sleep(0.1)

    @handles(Quick)
    def quick(self, msg):
        self.world.act(self.context, msg)

    @handles(Slow)
    async def slow(self, msg):
        self.world.compare()
        await self.world.sleep()
        self.world.act(self.context, msg)


async def function_member(inbox, world):
    async for msg in inbox:
        if isinstance(msg, Unknown):
            inbox.refuse(msg)
        elif isinstance(msg, Slow):
            await world.sleep()
        if world.random.random() < 0.02:
            return
        world.compare()


@pytest.mark.actor_system(unread_failures=(Crash, MessageRefused))
@pytest.mark.parametrize("seed", range(scaled(2, 12, soak=200)))
async def test_picks_are_those_of_a_scan(autojump_clock, caplog, seed):
    caplog.set_level(logging.CRITICAL, "tenure")
    world = World(seed)
    pick = world.random.choice
    mailboxes = [Mailbox(limit=6, policy=policy) for policy in policies(key=type, age=2).values()]
    async with open_system() as system, trio.open_nursery() as nursery:
        supervision = await system.supervise(one_for_one(max_restarts=10_000))
        everyone = [
            await supervision.start(Child(pick([Member, Member, function_member]), world, mailbox=pick(mailboxes)))
            for _ in range(SIZE)
        ]
        for step in range(scaled(800, 2000)):
            if step % 400 == 0:
                for ref in everyone:
                    world.group.join(ref)
                world.group.leave(pick(everyone))
            if world.random.random() < 0.25:
                nursery.start_soon(world.ask, pick(everyone))
            with suppress(ActorError):
                pick([world.routers[0].pick(world.routers[1].pick(None)), pick(everyone)]).tell(world.message())
            world.compare()
            if world.random.random() < 0.3:
                await world.sleep(0.1)
        await supervision.ref.kill()
    assert len(world.picks) > 1000
    assert [number for number, (indexed, scanned) in enumerate(world.picks) if indexed is not scanned] == []


async def busy_group(system):
    """Return a group whose members each have a load of 2, and whose index has recorded that."""
    group = Group("members")
    for _ in range(SIZE):
        group.join(ref := await system.spawn(Recorder, []))
        await busy(ref)
        ref.tell(Note(0))
    assert group.least_loaded().pick(None) is group.members[0]
    return group


async def kill(group):
    for ref in group.members:
        await ref.kill()


async def test_each_group_of_a_member_learns_that_it_has_become_idle(system):
    first, second = await busy_group(system), Group("second")
    first.join(member := await system.spawn(Recorder, []))
    release = await busy(member)
    for number in range(5):
        member.tell(Note(number))
    for ref in first.members:
        second.join(ref)
    assert member not in [group.least_loaded().pick(None) for group in (first, second)]
    release.set()
    await trio.testing.wait_all_tasks_blocked()
    assert [group.least_loaded().pick(None) for group in (first, second)] == [member, member]
    await kill(first)


async def test_a_pool_among_the_members_has_the_load_of_its_least_loaded_one(system):
    group = await busy_group(system)
    group.join(pool := await system.pool(Recorder, [], size=1))
    release = await busy(pool)
    for number in range(5):
        pool.tell(Note(number))
    assert group.least_loaded().pick(None) is not pool
    release.set()
    await trio.testing.wait_all_tasks_blocked()
    assert group.least_loaded().pick(None) is pool
    await kill(group)


async def test_a_withdrawn_termination_notice_lowers_the_load(system):
    class Watcher(Recorder):
        @handles(Terminated)
        def terminated(self, msg): ...

    group, watched = await busy_group(system), await system.spawn(Doer)
    group.join(member := await system.spawn(Watcher, []))
    member.tell(Hold(trio.Event()))
    cell_of(member).context.watch(watched)
    await trio.testing.wait_all_tasks_blocked()
    await watched.stop()
    assert group.least_loaded().pick(None) is not member
    cell_of(member).context.unwatch(watched)
    assert group.least_loaded().pick(None) is member
    await kill(group)


@pytest.mark.parametrize("policy", ["wait", drop_stale(1)], ids=["abandoned", "stale"])
async def test_messages_that_a_later_one_removes_lower_the_load(system, autojump_clock, policy):
    group = await busy_group(system)
    group.join(member := await system.spawn(Recorder, [], mailbox=Mailbox(limit=3, policy=policy)))
    await busy(member)
    for _ in range(3):
        if policy == "wait":
            await outcome_of(partial(member.ask, Ask(0), timeout=0.1))
        else:
            member.tell(Note(0))
    assert group.least_loaded().pick(None) is not member
    for ref in group.members[:-1]:
        ref.tell(Note(0))
    await trio.sleep(2)
    member.tell(Note(0))
    assert (member.depth, group.least_loaded().pick(None)) == (1, member)
    await kill(group)


async def sleeper(inbox: Inbox[Note]) -> None:
    async for msg in inbox:
        await trio.sleep(msg.n)


async def test_picks_among_proxies_with_several_messages_in_flight_are_those_of_a_scan(autojump_clock):
    world = World(0)
    async with open_pair(b_grants={"a": ("spawn", "stop")}) as pair:
        pair.b.allow(sleeper)
        for _ in range(SIZE):
            world.group.join(await pair.here.spawn(pair.a.remote(sleeper, at="b", ahead=3)))
        for _ in range(150):
            for _ in range(2):
                world.random.choice(world.group.members).tell(Note(world.random.randrange(1, 4)))
            world.compare()
            await world.sleep(0.05)
        await kill(world.group)
    assert all(indexed is scanned for indexed, scanned in world.picks)
