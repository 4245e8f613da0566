"""Work that Tenure has interrupted does not look finished, and a lost claim ends all work under it."""

from contextlib import asynccontextmanager

import pytest
import trio

from actors import Actor, ActorStopped, Child, NoReply, handles, one_for_all, one_for_one, open_system
from actors.mq import ChannelWorker, open_channels
from leases import ClaimLost, MemoryStore, open_leases
from tests.actors._systems import Ask, Do, Doer, DoNow, outcome_of

from ._actors import Idle, Store, Worker, nested, stuck, transaction

CRASH = DoNow(lambda _: 1 / 0)
HANG = Do(lambda _: trio.Event().wait())


async def own_handler(context):
    context.ref.tell(HANG)


async def child_handler(context):
    await context.spawn(Worker, 1, 1e6, None)


async def nested_handler(context):
    await context.supervise(one_for_one(), nested(stuck(), 2))


async def child_tick(context):
    context.send_after(0, 0, to=await context.spawn(Worker, 0, 1e6, None))


async def child_hook(context):
    await context.spawn(Store, [], 1e6)


async def service(context):
    context.start_service(trio.sleep_forever)


async def routine(context):
    context.start_soon(trio.sleep_forever)
    context.start_service(context.service.stopping.wait)
    await context.supervise(one_for_one(), Child(Idle))
    killed, abandoned = await context.pool(Worker, 1, 1e6, None, size=1), await context.spawn(Doer)
    with trio.move_on_after(1):
        await abandoned.ask(HANG)
    await killed.kill()


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("work", [own_handler, child_handler, nested_handler, child_tick, child_hook, service, routine])
@pytest.mark.parametrize("how", ["group restart", "stop", "drain", "shutdown"])
async def test_transaction_rolls_back_only_if_work_under_it_is_interrupted(autojump_clock, caplog, work, how):
    outcomes = []
    async with open_system() as system:
        supervision = await system.supervise(one_for_all(), Child(Doer, name="owner"), Child(Doer))
        owner, sibling = supervision.children()
        await owner.ask(Do(lambda actor: actor.context.enter(transaction(outcomes))))
        await owner.ask(Do(lambda actor: work(actor.context)))
        await trio.sleep(1)
        if how == "group restart":
            sibling.tell(CRASH)
            await trio.sleep(100)
        elif how != "shutdown":
            await getattr(supervision.ref, how)()
    assert outcomes == ["commit" if work is routine else ActorStopped]
    assert ("/owner" in caplog.text) == (work is not routine)


@pytest.mark.parametrize("work", [own_handler, child_handler, nested_handler, service])
@pytest.mark.parametrize("how", ["stop", "drain"])
async def test_supervisor_logs_the_work_that_it_cancels(autojump_clock, caplog, work, how):
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), Child(Doer))
        await supervision.children()[0].ask(Do(lambda actor: work(actor.context)))
        await trio.sleep(1)
        await getattr(supervision.ref, how)()
    assert "did not stop in time" in caplog.text


LATE_CALLS = {
    "spawn": (lambda context: context.spawn(Idle), ActorStopped),
    "task": (lambda context: context.service.group.spawn(trio.sleep, 0).wait(), ActorStopped),
    "lane": (lambda context: context.service.lanes.storage_io.run(int), ActorStopped),
    "stopping": (lambda context: context.service.stopping.wait(), "commit"),
    "feed": (lambda context: context.ref.send(DoNow(id)), "commit"),
}


@pytest.mark.parametrize(("call", "outcome"), LATE_CALLS.values(), ids=LATE_CALLS)
async def test_transaction_rolls_back_if_the_stop_refuses_the_work_of_a_service(autojump_clock, caplog, call, outcome):
    async def serve(context):
        await context.enter(transaction(outcomes))
        await trio.sleep(1)
        await call(context)

    outcomes = []
    async with open_system() as system:
        ref = await system.spawn(Doer)
        await ref.ask(DoNow(lambda actor: actor.context.start_service(serve, actor.context)))
        await ref.drain()
    assert outcomes == [outcome]
    assert ("has not finished" in caplog.text) == (outcome is ActorStopped)


@pytest.mark.parametrize("call", ["spawn", "task", "stopping", "feed"])
async def test_shutdown_lets_a_service_finish_its_work(autojump_clock, caplog, call):
    async def serve(context):
        await context.enter(transaction(outcomes))
        await trio.sleep(1)
        await LATE_CALLS[call][0](context)

    outcomes = []
    async with open_system() as system:
        await (await system.spawn(Doer)).ask(DoNow(lambda actor: actor.context.start_service(serve, actor.context)))
    assert (outcomes, caplog.text) == (["commit"], "")


@pytest.mark.parametrize("call", ["spawn", "task", "lane"])
async def test_shutdown_logs_the_refused_cleanup_of_a_background_task(autojump_clock, caplog, call):
    async def flush(context):
        with context.cleanup():
            await context.service.stopping.wait()
            await LATE_CALLS[call][0](context)

    async with open_system() as system:
        await (await system.spawn(Doer)).ask(DoNow(lambda actor: actor.context.start_soon(flush, actor.context)))
        await trio.sleep(1)
    assert "background task flush has ended with" in caplog.text


async def test_transaction_rolls_back_after_its_hook_has_timed_out(autojump_clock):
    class Owner(Store):
        async def started(self):
            await self.context.enter(transaction(outcomes))

    outcomes = []
    async with open_system() as system:
        await (await system.spawn(Owner, [], 1e6)).stop()
    assert outcomes == [ActorStopped]


@pytest.mark.parametrize("steps", range(8))
@pytest.mark.parametrize("how", ["stop", "drain"])
async def test_transaction_rolls_back_if_a_stop_replaces_the_restart_after_a_crash(autojump_clock, how, steps):
    outcomes = []
    async with open_system() as system:
        (ref,) = (await system.supervise(one_for_one(), Child(Doer))).children()
        await ref.ask(Do(lambda actor: actor.context.enter(transaction(outcomes))))
        await outcome_of(ref.ask, CRASH)
        for _ in range(steps):
            await trio.lowlevel.checkpoint()
        await getattr(ref, how)()
    assert outcomes in ([ActorStopped], [ZeroDivisionError])


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("is_busy", [False, True])
async def test_transaction_rolls_back_if_a_job_of_a_child_is_interrupted(autojump_clock, is_busy):
    async def hang(_):
        await trio.sleep_forever()

    outcomes = []
    async with open_channels("embedded:") as channels, open_system() as system:
        owner, sibling = (await system.supervise(one_for_all(), Child(Doer), Child(Doer))).children()
        await owner.ask(Do(lambda actor: actor.context.enter(transaction(outcomes))))
        await owner.ask(Do(lambda actor: actor.context.spawn(ChannelWorker(channels, "jobs", hang))))
        if is_busy:
            await (await channels.open_producer("jobs")).put(b"job")
        await trio.sleep(1)
        sibling.tell(CRASH)
        await trio.sleep(10)
    assert outcomes == [ActorStopped if is_busy else "commit"]


@pytest.mark.parametrize("holder", ["list", "task"])
@pytest.mark.parametrize("how", ["shutdown", "stop", "kill"])
async def test_unanswered_requests_are_counted_and_awaited_only_if_a_task_may_answer(
    autojump_clock, caplog, holder, how
):
    class Feed(Actor[Ask]):
        @handles(Ask)
        def poll(self, msg):
            later = self.context.later(msg)
            kept.append(later) if holder == "list" else self.context.start_soon(self.wait, later)
            return later

        async def wait(self, later):
            await trio.sleep_forever()

    async def poll():
        errors.append(type(await outcome_of(feed.ask, Ask(0))))

    kept, errors = [], []
    async with trio.open_nursery() as nursery, open_system() as system:
        feed = await system.spawn(Feed, name="feed")
        for _ in range(3):
            nursery.start_soon(poll)
        with trio.move_on_after(1):  # Nobody waits for this one.
            await poll()
        if how != "shutdown":
            await getattr(feed, how)()
    stopped_at = 1 + 7.25 * ((how, holder) == ("shutdown", "task"))
    assert (errors, trio.current_time(), system.report.is_healthy()) == ([NoReply] * 3, stopped_at, True)
    assert caplog.text.count("left without a reply: 3") == 1
    assert ("requests to /feed left without a reply: 3" in str(system.report)) == (how == "shutdown")


class Writer(Doer):
    """Writes for 20 s at the place whose name is `place`."""

    def __init__(self, events, place, leases=None):
        self.events, self.place, self.leases = events, place, leases

    async def write(self, place):
        for _ in range(20 if self.place == (place if self.leases else f"child {place}") else 0):
            await trio.sleep(1)
            self.events.append("write")

    @asynccontextmanager
    async def buffer(self):
        yield
        await self.write("exit")

    async def started(self):
        if self.leases:
            await self.context.enter(self.leases.claim("leader", ttl=5))
            await self.context.supervise(one_for_one(), Child(Writer, self.events, self.place))
        await self.context.enter(self.buffer())
        self.context.start_service(self.write, "service")
        self.context.ref.tell(Do(lambda _: self.write("handler")))

    async def stopping(self, reason):
        if reason.kind == "drained":
            await self.write("hook")
            self.events.append("final write")


@pytest.mark.parametrize("place", ["handler", "service", "hook", "exit"])
@pytest.mark.parametrize("actor", ["", "child "])
async def test_lost_claim_ends_the_work_of_a_stopping_leader(autojump_clock, actor, place):
    async def successor():
        async with open_leases(store.client("west")) as leases, leases.claim("leader", ttl=5):
            events.append("successor")

    events = []
    async with MemoryStore() as store, trio.open_nursery() as nursery:
        client = store.client("east")
        async with open_leases(client) as leases, open_system() as system:
            child = Child(Writer, events, actor + place, leases, restart="temporary")
            (leader,) = (await system.supervise(one_for_one(), child)).children()
            nursery.start_soon(successor)
            client.partition()
    assert events[-2:] == ["write", "successor"]
    assert isinstance((await leader.wait_stopped()).cause, ClaimLost)


@pytest.mark.actor_system(unread_failures=RuntimeError)
async def test_cancelled_block_ends_the_children_before_the_handler_has_cleaned_up(system):
    async def lead(actor):
        await actor.context.enter(trio.move_on_after(2.5))
        await actor.context.spawn(Writer, events, "child handler")
        with actor.context.cleanup():
            await trio.sleep(10)

    events = []
    (leader,) = (await system.supervise(one_for_one(), Child(Doer))).children()
    await outcome_of(leader.ask, Do(lead))
    assert events == ["write"] * 2


@pytest.mark.actor_system(unread_failures=(RuntimeError, ZeroDivisionError))
async def test_cancelled_block_ends_a_restarting_hook(system):
    class Leader(Doer):
        async def restarting(self, cause):
            await trio.sleep(10)

    (leader,) = (await system.supervise(one_for_one(), Child(Leader))).children()
    await leader.ask(Do(lambda actor: actor.context.enter(trio.move_on_after(2))))
    leader.tell(CRASH)
    assert await leader.ask(DoNow(lambda _: trio.current_time())) == 2


async def test_hook_can_cancel_its_own_nursery_and_continue(system):
    class Owner(Actor):
        async def started(self):
            self.nursery = await self.context.enter(trio.open_nursery())
            await self.context.enter(transaction(outcomes))

        async def stopping(self, reason):
            self.nursery.cancel_scope.cancel()
            await trio.sleep(1)
            outcomes.append("flushed")

    outcomes = []
    assert (await (await system.spawn(Owner)).stop()).kind == "stopped"
    assert outcomes == ["flushed", "commit"]
