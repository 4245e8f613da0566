"""`as_leader` runs its child in one process at a time. Each `Leases` here stands for a process."""

import pytest
import trio

from actors import Actor, Child, InvalidSetting, StartFailed, Supervisor, handles, one_for_one, open_system
from actors.keepalive import LeaseKeepalive, as_leader
from actors.mq import ChannelWorker, open_channels
from actors.scheduled import ScheduledTask
from leases import Leases, MemoryStore, open_leases
from lifecycle import FixedRate, Schedule


async def worker(inbox, name, events, stop_takes=0):
    events.append(f"{name} starts")
    try:
        async for _ in inbox:
            pass
        await trio.sleep(stop_takes)
        events.append(f"{name} finishes")
    except trio.Cancelled:
        events.append(f"{name} is killed")
        raise


async def join(system, connection, child, ttl=10):
    leases = await system.enter(open_leases(connection))
    supervision = await system.supervise(one_for_one(), as_leader(leases.claim("leader", ttl=ttl), child))
    await trio.sleep(1)
    return supervision


async def test_a_standby_is_ready_at_once_and_takes_over_after_the_child_has_finished(autojump_clock):
    store, events = MemoryStore(), []
    async with open_system() as system:
        east = await join(system, store.client("east"), Child(worker, "east", events, 3))
        await join(system, store.client("west"), Child(worker, "west", events))
        assert (trio.current_time(), events) == (2, ["east starts"])
        await east.stop()
        await trio.sleep(1)
    assert events == ["east starts", "east finishes", "west starts", "west finishes"]
    assert system.report.is_healthy()


async def test_a_standby_stops_at_once(autojump_clock):
    store, events = MemoryStore(), []
    async with open_leases(store) as other, other.claim("leader"):
        async with open_system() as system:
            await join(system, store.client("west"), Child(worker, "west", events))
        assert (trio.current_time(), events, system.report.is_healthy()) == (1, [], True)


async def test_a_lost_lock_kills_the_child_before_another_starts(autojump_clock):
    store, events = MemoryStore(), []
    connection = store.client("east")
    async with open_system() as system:
        await join(system, connection, Child(worker, "east", events))
        west = await join(system, store.client("west"), Child(worker, "west", events))
        connection.partition(lasting=300)  # `one_for_one()` above the leader would give up within a second.
        await trio.sleep(400)
        assert events == ["east starts", "east is killed", "west starts"]
        await west.stop()
        await trio.sleep(1)
        assert events[3:] == ["west finishes", "east starts"]


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("restart", ["permanent", "transient", "temporary"])
@pytest.mark.parametrize("fails", ["at its start", "later"])
async def test_a_child_that_cannot_run_passes_the_lock_on(autojump_clock, fails, restart):
    async def broken(inbox):
        async def crash():
            await trio.sleep(0.5)
            raise OSError

        if fails == "at its start":
            await crash()
        inbox.context.start_soon(crash)
        async for _ in inbox:
            pass

    store, events = MemoryStore(), []
    async with open_system() as system:
        await join(system, store.client("east"), Child(broken, restart=restart))
        await join(system, store.client("west"), Child(worker, "west", events))
        await trio.sleep(5)
        assert events == ["west starts"]


@pytest.mark.parametrize("restart", ["transient", "temporary"])
async def test_a_child_that_has_finished_releases_the_lock_and_does_not_run_again(autojump_clock, restart):
    async def migrate(inbox, name):
        inbox.context.ref.tell(None)
        async for _ in inbox:
            await trio.sleep(5)
            runs.append((name, round(trio.current_time())))
            return

    store, runs = MemoryStore(), []
    async with open_system() as system:
        for name in ("east", "west"):
            await join(system, store.client(name), Child(migrate, name, restart=restart))
        await trio.sleep(60)
        assert runs == [("east", 5), ("west", 10)]
        assert await store.count("claims/") == 0


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_schedule_starts_its_timing_afresh_with_each_term(autojump_clock, is_nested):
    async def report():
        runs.append(trio.current_time())

    store, runs = MemoryStore(), []
    connection = store.client("east")
    child = Child(ScheduledTask, Schedule("report", report, FixedRate(100, initial_delay=100)))
    async with open_system() as system:
        await join(system, connection, Child(Supervisor, one_for_one(), child) if is_nested else child)
        await trio.sleep_until(150)
        connection.partition(lasting=100)
        await trio.sleep_until(390)
    assert runs == [100, pytest.approx(355, abs=10)]  # The tick at 200 belonged to another leader.


async def test_a_keepalive_of_leases_serves_a_leader_and_its_standby_through_a_shutdown(autojump_clock):
    leases, events = Leases(MemoryStore()), []
    async with open_system() as system:
        await system.supervise(one_for_one(), Child(LeaseKeepalive, leases))
        east, _ = [
            await system.supervise(one_for_one(), as_leader(leases.claim("leader", ttl=2), child))
            for child in (Child(worker, "east", events), Child(worker, "west", events, 10))
        ]
        await trio.sleep(1)
        await east.stop()
        await trio.sleep(1)
    assert events == ["east starts", "east finishes", "west starts", "west finishes"]


@pytest.mark.actor_system(unread_failures=TimeoutError)
async def test_a_child_that_fails_every_few_seconds_passes_the_lock_on(autojump_clock):
    async def cut_off(inbox):
        inbox.ready()
        await trio.sleep(3)
        raise TimeoutError

    store, events = MemoryStore(), []
    async with open_system() as system:
        await join(system, store.client("east"), Child(cut_off))
        await join(system, store.client("west"), Child(worker, "west", events))
        await trio.sleep(15)
        assert events == ["west starts"]


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_bad_messages_do_not_cost_the_rest_of_the_mailbox(autojump_clock):
    async def parser(inbox):
        if inbox.context.ref.generation == 1:
            for text in [*["bad"] * 10, "7"]:
                inbox.context.ref.tell(text)
        async for text in inbox:
            numbers.append(int(text))  # noqa: PERF401

    store, events, numbers = MemoryStore(), [], []
    async with open_system() as system:
        await join(system, store.client("east"), Child(parser))
        await join(system, store.client("west"), Child(worker, "west", events))
        await trio.sleep(60)
        assert (numbers, events) == ([7], [])


async def test_a_child_that_was_stopped_passes_the_lock_on_for_good(autojump_clock):
    store, events = MemoryStore(), []
    async with open_system() as system:
        await join(system, store.client("east"), Child(worker, "east", events, name="east"))
        west = await join(system, store.client("west"), Child(worker, "west", events))
        await system.find("/east leader/east", worker).stop()
        await trio.sleep(1)
        await west.stop()
        await trio.sleep(60)
        assert events == ["east starts", "east finishes", "west starts", "west finishes"]


async def test_wait_idle_waits_for_the_lock_of_a_child_that_is_meant_to_finish(autojump_clock):
    async def report(inbox):
        inbox.ready()
        runs.append(trio.current_time())

    async def hold_for_a_minute(task_status):
        async with other.claim("leader"):
            task_status.started()
            await trio.sleep(60)

    store, runs = MemoryStore(), []
    async with open_leases(store) as other, trio.open_nursery() as nursery, open_system() as system:
        await nursery.start(hold_for_a_minute)
        await join(system, store.client("west"), Child(report, restart="transient"))
        await system.wait_idle()
        assert runs == [60]


async def test_a_second_child_with_the_same_claim_does_not_start(autojump_clock):
    async with open_system() as system:
        claim = (await system.enter(open_leases("embedded:"))).claim("leader")
        with pytest.raises(StartFailed, match="children have the same claim of lock 'leader'"):
            await system.supervise(one_for_one(), *(as_leader(claim, Child(worker, name, [])) for name in "ab"))
        await system.supervise(one_for_one(), as_leader(claim, Child(worker, "c", events := [])))
        await trio.sleep(1)
        assert events == ["c starts"]


def timer_of_a_class(work):
    class Ticker(Actor):
        async def started(self):
            self.context.send_every(1, "tick")

        @handles(str)
        def tick(self, _):
            work()

    return Child(Ticker)


def timer_of_a_function(work):
    async def ticker(inbox):
        inbox.context.send_every(1, "tick")
        async for _ in inbox:
            work()

    return Child(Supervisor, one_for_one(), Child(ticker))


def schedule(work):
    async def run():
        work()

    return Child(ScheduledTask, Schedule("work", run, FixedRate(1)))


@pytest.mark.parametrize("child", [timer_of_a_class, timer_of_a_function, schedule])
async def test_no_work_begins_after_a_pause_that_has_outlasted_the_lock(autojump_clock, child):
    async with open_system() as system:
        connection, runs = MemoryStore().client("east"), []
        await join(system, connection, child(lambda: runs.append(trio.current_time())))
        for _ in range(10):  # The order of Trio's tasks is random.
            await trio.sleep(30.5)
            assert runs
            runs.clear()
            connection.partition(lasting=70)
            autojump_clock.jump(60)
            await trio.sleep(5)
            assert runs == []


async def test_a_worker_begins_no_job_after_a_pause_that_has_outlasted_the_lock(autojump_clock):
    async def work(_):
        runs.append(trio.current_time())
        await trio.sleep(1)

    async with open_system() as system:
        connection, runs = MemoryStore().client("east"), []
        channels = await system.enter(open_channels("embedded:"))
        async with channels.producer("work", ttl=3600, max_deliveries=100) as producer:
            for number in range(200):
                await producer.put(number)
        await join(system, connection, Child(ChannelWorker(channels, "work", work, concurrency=1)))
        for _ in range(5):
            await trio.sleep(30.5)
            assert runs
            runs.clear()
            connection.partition(lasting=70)
            autojump_clock.jump(60)
            await trio.sleep(5)
            assert runs == []


async def test_wrong_arguments_are_refused_at_the_call():
    leases = Leases(MemoryStore())
    with pytest.raises(TypeError, match=r"leases\.claim\(name\)"):
        as_leader("leader", Child(worker))
    with pytest.raises(InvalidSetting, match=r"Wrap it: Child\(worker\)"):
        as_leader(leases.claim("leader"), worker)
