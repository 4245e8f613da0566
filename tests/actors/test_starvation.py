"""Timers and routers keep working under backpressure and restarts."""

import pytest
import trio

from actors import ActorStopped, Backoff, Group, Mailbox, MailboxFull, one_for_one
from lifecycle import Budget
from tests.actors._policies import policies
from tests.actors._systems import Crash

from ._systems import Ask, AskSlowly, Break, Doer, Note, Recorder, busy, outcome_of
from ._trees import calls, settled, sleeps

ROUTERS = [Group.round_robin, Group.least_loaded]


@pytest.mark.parametrize("budget", [False, True])
@pytest.mark.parametrize("policy", policies(age=0.6).values())
async def test_timers_fire_under_backpressure(actor_system, policy, budget):
    ticks = []
    mailbox = Mailbox(100, policy, budget=Budget.root("mail", count=4, bytes=1000)) if budget else Mailbox(3, policy)
    ref = await actor_system.spawn(Doer, mailbox=mailbox)
    context = await ref.ask(calls(lambda actor: actor.context))
    context.send_every(3.33, calls(lambda _: ticks.append("every")))
    context.send_after(5.33, calls(lambda _: ticks.append("once")))
    with trio.move_on_after(13):
        while True:
            await outcome_of(ref.send, sleeps(0.5))
            await trio.sleep(0.05)
    assert ticks == ["every", "once", "every", "every"]


@pytest.mark.parametrize(("then", "expected"), [("wait", [0, 1]), ("cancel", [0]), ("drain", [0])])
async def test_one_tick_waits_for_space_until_cancelled(actor_system, then, expected):
    log = []
    ref = await actor_system.spawn(Recorder, log, mailbox=Mailbox(1))
    owner = await actor_system.spawn(Doer)
    release = await busy(ref)
    ref.tell(Note(0))
    timer = await owner.ask(calls(lambda actor: actor.context.send_every(1, Note(1), to=ref)))
    await settled(3.5)
    release.set()
    if then == "cancel":
        timer.cancel()
    elif then == "drain":
        await ref.drain()
    await settled()
    assert (log, timer.missed, actor_system.dead_letters.count) == (expected, 2, then == "drain")


async def test_equal_queued_message_does_not_suppress_a_tick(actor_system):
    log, note = [], Note(1)
    ref = await actor_system.spawn(Recorder, log)
    owner = await actor_system.spawn(Doer)
    release = await busy(ref)
    ref.tell(note)
    owner.tell(calls(lambda actor: actor.context.send_every(1, note, to=ref)))
    await settled(1.5)
    release.set()
    await settled()
    assert log == [1, 1]


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("router", ROUTERS)
async def test_routers_skip_full_and_restarting_members(actor_system, router):
    log = []
    strategy = one_for_one(backoff=Backoff(20))
    pool = await actor_system.pool(Recorder, log, size=3, mailbox=Mailbox(1), strategy=strategy)
    pool.router = router(pool.group)
    full, restarting, _ = pool.members
    restarting.tell(Break(0))
    release = await busy(full)
    full.tell(Note(-1))
    for n in range(1, 10):
        pool.tell(Note(n))
        await settled()
    for n in range(10, 20):
        await pool.send(Note(n))
    assert await pool.ask(Ask(20)) == 20
    assert (log, trio.current_time()) == (list(range(21)), 0)
    release.set()


@pytest.mark.parametrize("budget", [False, True])
@pytest.mark.parametrize("router", ROUTERS)
async def test_blocked_pool_send_takes_the_first_free_member(actor_system, router, budget):
    mailbox = Mailbox(2, budget=Budget.root("mail", count=100, bytes=1000) if budget else None)
    pool = await actor_system.pool(Doer, size=3, mailbox=mailbox)
    pool.router = router(pool.group)
    await pool.send(sleeps(100))
    async with trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(pool.send, sleeps(1))
    assert trio.current_time() <= 10
    await settled(110)


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("change", ["join", "restart", "stop"])
async def test_blocked_pool_send_sees_membership_changes(actor_system, change):
    outcomes = []
    strategy = one_for_one(backoff=Backoff(2, jitter=0))
    pool = await actor_system.pool(Recorder, [], size=2, mailbox=Mailbox(1), strategy=strategy)
    pool.members[0].tell(Break())
    release = await busy(pool.members[1])
    pool.members[1].tell(Note(0))

    async def ask():
        outcomes.append((type(await outcome_of(pool.ask, Ask(1))), trio.current_time()))
        release.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask)
        await settled(1)
        if change == "join":
            pool.group.join(await actor_system.spawn(Recorder, []))
        elif change == "stop":
            await pool.supervision.ref.kill()
    assert outcomes == [{"join": (int, 1), "restart": (int, 2), "stop": (ActorStopped, 1)}[change]]


async def test_direct_senders_do_not_starve_a_pool_sender(actor_system):
    pool = await actor_system.pool(Recorder, [], size=1, mailbox=Mailbox(1))
    async with trio.open_nursery() as nursery:

        async def flood():
            while True:
                await pool.members[0].send(AskSlowly(1))

        nursery.start_soon(flood)
        nursery.start_soon(flood)
        await settled()
        with trio.fail_after(20):
            assert await pool.ask(Ask(2)) == 2
        nursery.cancel_scope.cancel()


async def test_hash_router_keeps_a_key_on_its_full_member(actor_system):
    pool = await actor_system.pool(Recorder, [], size=2, mailbox=Mailbox(1))
    router = pool.group.hash_by(lambda msg: msg.n)
    router.tell(Note(1))
    with pytest.raises(MailboxFull):
        router.tell(Note(1))
