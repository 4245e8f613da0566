"""A wait between actors that cannot end raises, and one that can end does not."""

import pytest
import trio

from actors import AskCycle, Child, Mailbox, StartFailed, WouldDeadlock, WrongThread, one_for_all, open_system
from lifecycle import Budget
from tests.actors._systems import Crash, Do, Doer, outcome_of
from tests.actors._trees import calls, crash, settled, sleeps, spawns

NOTHING = calls(lambda _: None)


def attempt(errors, delay, call, *args, times=1):
    """Return a message that makes the call after `delay` seconds and records its exception."""

    async def run(_):
        await trio.sleep(delay)
        try:
            for _ in range(times):
                await call(*args)
        except Exception as error:
            errors.append(error)

    return Do(run)


@pytest.mark.parametrize("budget", [False, True])
@pytest.mark.parametrize("ways", [("send", "send"), ("send", "ask"), ("ask", "send"), ("send", "ask", "send")])
async def test_cycle_through_full_mailboxes_raises(actor_system, ways, budget):
    errors, refs = [], []
    for _ in ways:
        mailbox = Mailbox(budget=Budget.root("mail", count=2, bytes=1000)) if budget else Mailbox(1)
        refs.append(await actor_system.spawn(Doer, mailbox=mailbox))
    for n, way in enumerate(ways):
        refs[n].tell(attempt(errors, n + 1, getattr(refs[(n + 1) % len(refs)], way), NOTHING, times=2))
    await settled(10)
    assert [error.path for error in errors] == [tuple(ref.path for ref in (refs[-1], *refs))]


async def test_receiver_may_ask_a_sender_that_was_just_admitted(actor_system):
    errors = []
    sender, receiver = [await actor_system.spawn(Doer, mailbox=Mailbox(1)) for _ in range(2)]
    await receiver.send(sleeps(2))
    await receiver.send(Do(lambda _: sender.ask(calls(lambda _: errors.append(None)))))
    sender.tell(attempt(errors, 1, receiver.send, NOTHING))
    await settled(3)
    assert errors == [None]


async def test_starting_child_that_asks_its_spawner_raises(actor_system):
    parent = await actor_system.spawn(Doer)

    class Curious(Doer):
        async def started(self):
            await parent.ask(NOTHING)

    error = await parent.ask(Do(lambda actor: outcome_of(actor.context.spawn, Curious)))
    assert (type(error), type(error.cause)) == (StartFailed, AskCycle)


async def test_background_task_of_a_starting_child_may_ask_its_spawner(actor_system):
    parent = await actor_system.spawn(Doer)
    answered = trio.Event()

    async def child(inbox):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(parent.ask, calls(lambda _: answered.set()))
            await trio.sleep(1)
            async for _ in inbox:
                pass

    await parent.ask(spawns(child))
    await settled()
    assert answered.is_set()


@pytest.mark.parametrize("through_child", [False, True])
@pytest.mark.parametrize("operation", ["stop", "drain", "wait_stopped"])
@pytest.mark.parametrize(("stop_at", "expected"), [(1, AskCycle), (3, WouldDeadlock)])
async def test_cycle_through_stop_raises(actor_system, operation, stop_at, expected, through_child):
    errors = []
    one, two = [await actor_system.spawn(Doer) for _ in range(2)]
    asker = await two.ask(spawns(Doer)) if through_child else two
    one.tell(attempt(errors, stop_at, getattr(two, operation)))
    asker.tell(attempt(errors, 2, one.ask, NOTHING))
    await settled(5)
    assert [type(error) for error in errors] == [expected]
    assert two.alive == (operation == "wait_stopped")


async def test_killing_an_asker_is_no_deadlock(actor_system):
    errors = []
    one, two = [await actor_system.spawn(Doer) for _ in range(2)]
    one.tell(attempt(errors, 2, two.kill))
    two.tell(attempt(errors, 1, one.ask, NOTHING))
    await settled(5)
    assert (errors, two.alive) == ([], False)


@pytest.mark.actor_system(unread_failures=Crash)
async def test_asking_a_sibling_that_restarts_later_raises(actor_system):
    outcomes = []

    class First(Doer):
        async def started(self):
            if self.context.ref.generation > 1:
                outcomes.append(type(await outcome_of(second.ask, NOTHING)))

    first, second = (await actor_system.supervise(one_for_all(), Child(First), Child(Doer))).children()
    await crash(first)
    assert (outcomes, second.generation) == ([AskCycle], 2)


@pytest.mark.parametrize("blocked", [1, 2])
async def test_pool_send_deadlocks_only_if_all_members_wait(actor_system, blocked):
    errors = []
    producer = await actor_system.spawn(Doer)
    pool = await actor_system.pool(Doer, size=2, mailbox=Mailbox(1))
    for n, member in enumerate(pool.members):
        member.tell(attempt(errors, 1, producer.ask, NOTHING) if n < blocked else sleeps(3))
    producer.tell(attempt(errors, 2, pool.send, NOTHING, times=5))
    await settled(5)
    assert [type(error) for error in errors] == [AskCycle] * (blocked - 1)


@pytest.mark.parametrize("busy", [False, True])
async def test_calls_from_another_thread_raise_and_change_nothing(busy):
    async with open_system() as system:
        ref = await system.spawn(Doer)
        context = await ref.ask(calls(lambda actor: actor.context))
        release = trio.Event()
        ref.tell(Do(lambda _: release.wait()) if busy else NOTHING)
        await settled()
        for call in (
            (ref.tell, NOTHING),
            (context.stop,),
            (context.send_after, 1, NOTHING),
            (context.start_soon, trio.sleep, 0),
            (system.stop,),
            (trio.run, ref.kill),
        ):
            with pytest.raises(WrongThread):
                await trio.to_thread.run_sync(*call)
        assert (ref.depth, context.stopping) == (0, False)
        release.set()
