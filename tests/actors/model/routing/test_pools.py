"""A pool works wherever a ref does."""

import copy
import dataclasses
import pickle

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import (
    ActorCrashed,
    ActorStopped,
    ActorTypeMismatch,
    Child,
    Group,
    Lagged,
    Mailbox,
    MessageRefused,
    NoMembers,
    Ref,
    Supervisor,
    Topic,
    WouldDeadlock,
    one_for_one,
    open_system,
)
from actors.node import Node, NodeSettings, RemoteFailure
from tests.actors._systems import Ask, AskSlowly, Do, Doer, DoNow, Hold, Note, Recorder, busy
from tests.actors.node._pair import open_pair


async def test_drain_finishes_every_queued_message_however_long_it_takes(system):
    log = []
    pool = await system.pool(Recorder, log, size=2, name="workers")
    for n in range(1, 7):
        pool.tell(AskSlowly(n, 60))
    assert isinstance(pool, Ref)
    assert (pool.name, pool.path, pool.generation, pool.alive, pool.depth) == ("workers", "/workers", 1, True, 6)
    start = trio.current_time()
    assert (await pool.drain()).kind == "drained"
    assert (sorted(-n for n in log if n < 0), trio.current_time() - start) == ([1, 2, 3, 4, 5, 6], 180)
    assert not pool.alive
    assert (await pool.wait_stopped()).kind == "drained"


async def test_kill_interrupts_the_members(system):
    log = []
    pool = await system.pool(Recorder, log, size=2)
    members = pool.members
    pool.tell(AskSlowly(1))
    await wait_all_tasks_blocked()
    assert (await pool.kill()).kind == "killed"
    assert (log, [ref.alive for ref in members]) == ([1], [False, False])


async def test_request_to_a_stopped_pool_raises_the_errors_of_a_pool_and_of_a_ref(system):
    pool = await system.pool(Recorder, [], size=1, name="workers")
    await pool.stop()
    for call in pool.ask, pool.send:
        with pytest.raises(ActorStopped, match="/workers has terminated") as raised:
            await call(Ask(1))
        for error in raised.value, pickle.loads(pickle.dumps(raised.value)):
            assert isinstance(error, NoMembers)
            assert (error.name, error.path) == ("workers", "/workers")


@pytest.mark.parametrize("method", ["stop", "drain", "kill", "wait_stopped"])
async def test_member_cannot_wait_for_its_own_pool(system, method):
    pool = await system.pool(Doer, size=2)
    with pytest.raises(ActorCrashed) as raised:
        await pool.ask(Do(lambda _: getattr(pool, method)()))
    assert isinstance(raised.value.cause, WouldDeadlock)
    assert pool.alive


@pytest.mark.parametrize("is_needed", [True, False])
async def test_shutdown_keeps_a_pool_open_for_a_slow_sender(autojump_clock, caplog, is_needed):
    async def forward(inbox, pool):
        async for n in inbox:
            await trio.sleep(0.1 if n else 8)
            pool.tell(Note(n))

    log = []
    async with open_system() as system:
        pool = await system.pool(Recorder, log, size=2, name="workers")
        source = await system.spawn(forward, pool, needs=[pool] if is_needed else [])
        for n in range(5):
            source.tell(n)
    assert sorted(log) == [0, 1, 2, 3, 4]
    assert "dropped" not in caplog.text


@pytest.mark.parametrize("as_", [None, "done"])
async def test_notice_follows_the_messages_of_all_members(system, as_):
    seen, release = [], trio.Event()

    async def collect(inbox):
        inbox.context.watch(pool, as_=as_)
        async for msg in inbox:
            await release.wait()
            seen.append(msg)

    async def work(inbox):
        async for n in inbox:
            collector.tell(n)

    pool = await system.pool(work, size=3)
    pool.group.join(await pool.supervision.start(Child(work)))
    collector = await system.spawn(collect)
    for n in range(12):
        pool.tell(n)
    exit_ = await pool.drain()
    collector.tell("from another sender")
    release.set()
    await wait_all_tasks_blocked()
    assert sorted(seen[:12]) == list(range(12))
    notice, last = seen[12:]
    assert notice == as_ if as_ else (notice.ref, notice.reason) == (pool, exit_)
    assert last == "from another sender"


async def test_timers_wait_for_space_and_keep_one_tick_pending(system):
    log = []
    pool = await system.pool(Recorder, log, size=2, mailbox=Mailbox(limit=1))
    releases = [await busy(ref) for ref in pool.members]
    owner = await system.spawn(Doer)
    periodic = await owner.ask(DoNow(lambda actor: actor.context.send_every(1, Note(0), to=pool)))
    for n in 1, 2, 3:
        await owner.ask(DoNow(lambda actor, n=n: actor.context.send_after(2, Note(n), to=pool)))
    await trio.sleep(5.5)
    for release in releases:
        release.set()
    await wait_all_tasks_blocked()
    assert (sorted(log), periodic.missed) == ([0, 1, 2, 3], 4)
    await pool.stop()
    await trio.sleep(2)
    assert not periodic.active


async def test_pool_is_one_subscriber_and_one_member_until_it_stops(system):
    log = []
    pool = await system.pool(Recorder, log, size=3)
    topic, group = Topic("news"), Group("all")
    topic.subscribe(pool)
    group.join(pool)
    assert (topic.publish(Note(1)), group.broadcast(Note(2))) == (1, 1)
    await group.round_robin().send(Note(3))
    assert await group.least_loaded().ask(Ask(4)) == 4
    await pool.drain()
    assert (sorted(log), topic.subscribers, group.members) == ([1, 2, 3, 4], (), ())


@pytest.mark.parametrize("limit", [1, 2])
async def test_pool_that_missed_messages_of_a_topic_is_told(system, limit):
    seen = []

    async def collect(inbox):
        async for msg in inbox:
            seen.append(msg)  # noqa: PERF401

    topic = Topic("news")
    topic.subscribe_lagged(await system.pool(collect, size=2, mailbox=Mailbox(limit=limit)))
    assert sum(topic.publish("old") for _ in range(5)) == 2 * limit
    await wait_all_tasks_blocked()
    assert topic.publish("new") == 1
    await wait_all_tasks_blocked()
    assert [msg.missed for msg in seen if isinstance(msg, Lagged)] == [5 - 2 * limit]


async def test_router_over_full_pools_waits_for_the_first_free_member(system):
    logs, group = [[], []], Group("pools")
    releases = []
    for log in logs:
        pool = await system.pool(Recorder, log, size=2, mailbox=Mailbox(limit=1))
        group.join(pool)
        releases += [await busy(ref) for ref in pool.members]
        pool.broadcast(Note(0))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(group.round_robin().send, Note(1))
        await wait_all_tasks_blocked()
        releases[-1].set()
    await wait_all_tasks_blocked()
    assert logs == [[], [0, 1]]
    for release in releases:
        release.set()


async def test_exported_pool_shares_work_applies_backpressure_and_can_be_stopped(autojump_clock):
    async with open_pair(b_grants={"a": {"stop"}}) as pair:
        log = []
        pool = await pair.there.pool(Recorder, log, size=4, mailbox=Mailbox(limit=1))
        pair.b.export(pool, "workers", takes=[Note, Ask, AskSlowly])
        remote = await pair.find("workers", Recorder)
        start = trio.current_time()
        async with trio.open_nursery() as nursery:
            for n in range(1, 13):
                nursery.start_soon(remote.ask, AskSlowly(n))
        assert trio.current_time() - start == pytest.approx(3, abs=0.1)
        with pytest.raises(trio.TooSlowError):
            await remote.ask(AskSlowly(13, 100), timeout=1)
        log.clear()
        for n in range(3000):
            await remote.send(Note(n))
        assert await remote.ask(Ask(-1)) == -1
        await trio.sleep(1)
        assert (await remote.drain()).kind == "drained"
        assert (sorted(log), pool.alive, pair.b.exports) == (list(range(-1, 3000)), False, {})


@pytest.mark.actor_system(unread_failures=MessageRefused)
async def test_failing_key_function_fails_only_the_message(autojump_clock):
    async with open_pair() as pair:
        pool = await pair.there.pool(Recorder, [], size=2)
        pool.router = pool.group.hash_by(lambda msg: 1 // msg.n)
        pair.b.export(pool, "workers", takes=[Ask])
        remote = await pair.find("workers", Recorder)
        with pytest.raises(RemoteFailure, match=r"InvalidRoute: .* failed for Ask: ZeroDivisionError"):
            await remote.ask(Ask(0))
        assert await remote.ask(Ask(1)) == 1
        topic = Topic("news")
        topic.subscribe(pool)
        assert (topic.publish(Hold(trio.Event())), topic.missed(pool)) == (0, 1)


async def test_object_that_is_not_a_ref_is_refused_with_its_type(system):
    supervision = await system.supervise(one_for_one())
    with pytest.raises(TypeError, match=r"needs requires the Ref .* \(got Supervision\). Pass its `ref`"):
        await system.spawn(Doer, needs=[supervision])
    router = Group("workers").round_robin()
    context = await (await system.spawn(Doer)).ask(DoNow(lambda actor: actor.context))
    for use in (
        context.watch,
        context.unwatch,
        lambda to: context.send_after(1, Note(1), to=to),
        lambda to: context.send_every(1, Note(1), to=to),
        Group("all").join,
        Topic("news").subscribe,
        lambda ref: Node(NodeSettings("a")).export(ref, "workers"),
    ):
        with pytest.raises(TypeError, match="got Router"):
            use(router)


@pytest.mark.parametrize("is_late", [False, True])
async def test_pool_ends_with_its_last_member(system, is_late):
    async def work(inbox):
        await anext(inbox)

    pool, group = await system.pool(work, size=2, restart="transient"), Group("all")
    if not is_late:
        group.join(pool)
    pool.tell("last")
    await wait_all_tasks_blocked()
    assert len(pool.members) == 1
    pool.tell("last")
    await wait_all_tasks_blocked()
    with trio.fail_after(1):
        assert (await pool.wait_stopped()).kind == "drained"
    assert (pool.alive, group.members) == (False, ())


async def test_program_that_uses_only_the_released_methods_can_refill_an_empty_pool(system):
    pool = await system.pool(Recorder, [], size=1)
    await pool.members[0].stop()
    with pytest.raises(NoMembers):
        pool.tell(Note(1))
    pool.group.join(await pool.supervision.start(Child(Recorder, [])))
    assert await pool.ask(Ask(1)) == 1


async def test_named_pool_is_found_by_the_type_of_its_members(system):
    pool = await system.pool(Recorder, [], size=2, name="workers")
    assert system.find("/workers", Recorder) is pool
    assert system.find("/workers", Supervisor) is pool.supervision.ref
    with pytest.raises(ActorTypeMismatch, match="Recorder"):
        system.find("/workers", Doer)


async def test_copy_of_a_ref_is_the_ref_itself(autojump_clock):
    message = dataclasses.make_dataclass("Subscribe", ["ref"])
    async with open_pair() as pair:
        pool = await pair.there.pool(Recorder, [], size=1)
        pair.b.export(pool, "workers")
        for ref in pool, pool.members[0], await pair.find("workers", Recorder):
            assert copy.copy(ref) is copy.deepcopy(ref) is dataclasses.asdict(message(ref))["ref"] is ref
            with pytest.raises(TypeError, match="Cannot pickle the ref of"):
                pickle.dumps(ref)


async def test_unnamed_pool_is_named_after_its_members(caplog):
    async with open_system() as system:
        pool = await system.pool(Recorder, [], size=2)
        assert [ref.path for ref in (pool, *pool.members)] == ["/Recorder-pool-1", "/Recorder-2", "/Recorder-3"]
        system.stop()
        pool.tell(Note(1))
        await pool.wait_stopped()
        pool.tell(Note(2))
    assert "messages to /Recorder-pool-1 dropped" in caplog.text
