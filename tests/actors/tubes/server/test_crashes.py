"""Client-visible behavior when owners, frontends or sessions crash or are slow."""

import random
from collections.abc import Callable
from typing import Any

import pytest
import trio
from trio.testing import lockstep_stream_pair, memory_stream_pair, wait_all_tasks_blocked

from actors import System
from actors.testing import FaultPlan, eventually, simulated
from actors.tubes import TubeClient, TubeDisconnected, TubeJob, TubeNotFound, TubeTimedOut
from actors.tubes._owner._messages import AddWaiter, ClaimJob, Execute, FindBest, RemoveWaiter, StopUsing
from tests._scale import scaled
from transport._beanstalk import Put, Use, Watch

from ._servers import CrashingConnect, FakeSession, Served, outcome, serving, waiting


class InjectedCrash(Exception):
    """The exception that tests inject into actors."""


async def crash_owner(served: Served, slot: int, away: float = 0.0) -> None:
    """Crash an owner, and wait for its restart unless a downtime is configured."""
    owner = served.owners[slot]
    count = len(served.starts)
    served.away = away

    async def fail() -> None:
        raise InjectedCrash

    owner.context.start_soon(fail)
    await eventually(lambda: slot not in served.owners or len(served.starts) > count)
    if not away:
        await eventually(lambda: len(served.starts) > count)


def home_of(served: Served, tube: str) -> int:
    """Return the slot of a tube."""
    return served.state.slot_of(tube.encode())


# -- an owner crashes


@pytest.mark.row("tubes:H11")
async def test_jobs_outlive_their_owner(served: Served) -> None:
    tube = served.apart(1)[0]
    client, other = await served.connect(), await served.connect()
    await client.use(tube)
    await client.watch(tube)
    for number in range(1, 6):
        await client.put(b"%d" % number, priority=number, delay=100 * (number == 5), ttr=50)
    for number in (1, 2, 3):
        await client.reserve()
        if number < 3:
            await client.bury(number, priority=number)
    await trio.sleep(10)
    await crash_owner(served, home_of(served, tube))
    served.check()
    assert served.jobs() == {1: "buried", 2: "buried", 3: "ready", 4: "ready", 5: "delayed"}
    assert 88 <= int((await other.stats_job(5))["time-left"]) <= 90
    assert (await other.stats_job(3))["pri"] == 3
    assert await outcome(client.touch(3)) is TubeDisconnected
    await other.use(tube)
    assert (await other.peek_buried()).id == 1
    assert await other.put(b"") == 6


@pytest.mark.row("tubes:H11")
async def test_owner_crash_spares_clients_without_reservations(served: Served) -> None:
    one, two = served.apart(2)
    client, idle = await served.connect(), await served.connect()
    for tube in (one, two):
        await client.use(tube)
        await client.watch(tube)
        await idle.watch(tube)
    await idle.use(one)
    for slot in served.owners.copy():
        await crash_owner(served, slot)
    assert await idle.put(b"a") == 1
    assert await client.reserve(0) == TubeJob(1, b"a")
    await idle.aclose()
    await wait_all_tasks_blocked()
    served.check()
    assert served.references() == {"default": (0, 1), one: (0, 1), two: (1, 1)}


@pytest.mark.row("tubes:H11")
async def test_reserve_keeps_waiting_across_an_owner_crash(served: Served) -> None:
    for count in (1, 2):
        tubes = served.apart(count)
        worker, producer = await served.connect(), await served.connect()
        for tube in tubes:
            await worker.watch(tube)
        await worker.ignore("default")
        start = trio.current_time()
        async with waiting(worker.reserve(50)) as wait:
            for tube in tubes:
                for _ in range(2):
                    await crash_owner(served, home_of(served, tube))
            await trio.sleep(10)
            assert not wait.is_over
            await producer.use(tubes[-1])
            job = await producer.put(b"")
        assert wait.result == TubeJob(job, b"")
        await worker.delete(job)
        assert trio.current_time() - start < 20
        start = trio.current_time()
        async with waiting(worker.reserve(10)) as wait:
            await crash_owner(served, home_of(served, tubes[0]))
        assert wait.result is TubeTimedOut
        assert trio.current_time() - start == pytest.approx(10)
        served.check()


@pytest.mark.row("tubes:H11")
@pytest.mark.parametrize("slots", [1, 4])
@simulated(examples=scaled(2, 8))
async def test_reserve_timeout_survives_an_owner_crash(system: System, slots: int) -> None:
    async with serving(system, slots) as served:
        tube = served.apart(1)[0]
        worker = await served.connect()
        await worker.watch(tube)
        await worker.ignore("default")
        start = trio.current_time()
        async with waiting(worker.reserve(1)) as wait:
            await trio.sleep_until(start + 1)
            await crash_owner(served, home_of(served, tube), away=1)
        assert wait.result in (TubeTimedOut, TubeDisconnected)
        assert trio.current_time() - start < 3


@pytest.mark.row("tubes:H11")
async def test_stale_crash_event_does_not_end_a_later_reserve(served: Served) -> None:
    """The crash event arrives while the client is idle. Its next reserve must get exactly one job."""
    tube = served.apart(1)[0]
    worker, producer = await served.connect(*lockstep_stream_pair()), await served.connect()
    await worker.watch(tube)
    await worker.ignore("default")
    await producer.use(tube)
    await crash_owner(served, home_of(served, tube))
    # The reserve is waiting, but its session handles no events until the client reads.
    await worker.exchange(b"list-tube-used\r\nreserve\r\n", 0)
    await wait_all_tasks_blocked()
    await producer.exchange(3 * b"put 0 0 100 0\r\n\r\n", 3)
    assert await worker.exchange(b"", 2) == [b"USING default\r\n", b"RESERVED 1 0\r\n\r\n"]
    await wait_all_tasks_blocked()
    assert served.jobs() == {1: "reserved", 2: "ready", 3: "ready"}
    assert await worker.reserve(0) == TubeJob(2, b"")


@pytest.mark.row("tubes:H11")
async def test_owner_crash_closes_a_job_holder_waiting_on_another_owner(
    served: Served,
) -> None:
    one, two = served.apart(2)
    client, other = await served.connect(), await served.connect()
    await client.use(one)
    await client.put(b"", ttr=1000)
    await client.reserve_job(1)
    await client.watch(two)
    await client.ignore("default")
    async with waiting(client.reserve()) as wait:
        await crash_owner(served, home_of(served, one))
    assert wait.result is TubeDisconnected
    assert await other.reserve_job(1) == TubeJob(1, b"")


# -- an owner is down or slow


@pytest.mark.row("tubes:H2")
async def test_job_lookup_waits_for_a_restarting_owner(served: Served) -> None:
    """A client would interpret NOT_FOUND as meaning that the job is finished."""
    one = served.apart(1)[0]
    producer = await served.connect()
    await producer.use(one)
    for _ in range(4):
        await producer.put(b"")
    calls: dict[int, Callable[[TubeClient], Any]] = {
        1: lambda client: client.delete(1),
        2: lambda client: client.peek(2),
        3: lambda client: client.reserve_job(3),
        4: lambda client: client.stats_job(4),
    }
    for call in calls.values():
        stranger = await served.connect()
        await crash_owner(served, home_of(served, one), away=5)
        assert home_of(served, one) not in served.owners
        async with waiting(call(stranger)) as wait:
            await trio.sleep(4)
            assert not wait.is_over
        assert not isinstance(wait.result, type), wait.result
    assert await outcome(producer.peek(1)) is TubeNotFound


@pytest.mark.row("tubes:H2")
@pytest.mark.parametrize("slots", [1, 4])
@simulated(examples=scaled(1, 5))
async def test_slow_owners_still_give_correct_replies(system: System, slots: int) -> None:
    async with serving(system, slots, owners=FaultPlan(slots, delay=0.5, longest=30)) as served:
        producer, stranger = await served.connect(), await served.connect()
        for tube in served.apart(4):
            await producer.use(tube)
            job = await producer.put(b"")
            assert await stranger.peek(job) == TubeJob(job, b"")
            await stranger.delete(job)
            assert await outcome(stranger.delete(job)) is TubeNotFound


# -- a frontend crashes


@pytest.mark.row("tubes:A7")
@pytest.mark.row("tubes:H11")
async def test_frontend_crash_releases_its_clients_state(actor_system: System, slots: int) -> None:
    plan = FaultPlan(0, crash=1, only=(CrashingConnect,))
    async with serving(actor_system, slots, frontends=plan, max_connections=20) as served:
        tubes = served.apart(3)
        clients = [await served.connect() for _ in range(6)]
        for client, tube in zip(clients, 2 * tubes, strict=True):
            await client.use(tube)
            await client.watch(tube)
            await client.put(b"", ttr=1000)
            await client.reserve()
        await clients[0].exchange(b"reserve\r\n", 0)
        before = (await clients[1].stats())["cmd-put"]
        assert set(served.jobs().values()) == {"reserved"}

        _, theirs = memory_stream_pair()
        assert isinstance(await outcome(served.ref.ask(CrashingConnect(theirs))), type), "the Connect request must fail"
        await wait_all_tasks_blocked()
        assert served.jobs() == dict.fromkeys(range(1, 7), "ready")
        served.check_idle()
        for client in clients:
            assert await outcome(client.list_tube_used()) is TubeDisconnected

        client = await served.connect()
        figures = await client.stats()
        assert (figures["cmd-put"], figures["current-connections"]) == (before, 1)
        assert (await client.reserve_job(3)).id == 3


@pytest.mark.row("tubes:A7")
@pytest.mark.row("tubes:H10")
@pytest.mark.row("tubes:H11")
async def test_request_from_a_dead_session_creates_no_state(served: Served) -> None:
    """Requests are in flight when the session exits, both before and after its registration."""
    tube = served.apart(1)[0]
    name, slot = tube.encode(), home_of(served, tube)
    producer = await served.connect()
    await producer.use(tube)
    await producer.put(b"")
    before = served.references(), served.jobs()
    session, channel = FakeSession(), served.state.owners[slot]
    registered = await session.ask(channel, 0, Execute([Watch(name)]))
    session.alive = False
    channel.closed_sessions.append(session)

    commands = [Use(name), Watch(b"new"), Put(0, 0, 9, b"")]
    for generation in (registered.generation, 0):
        for request in (Execute(commands), StopUsing(), FindBest(True), ClaimJob((0, 1)), AddWaiter(1), RemoveWaiter()):
            answer = await session.ask(channel, generation, request)
            assert (answer.kind, answer.replies, answer.is_waiting) == ("stranger", [], False)
    assert (served.references(), served.jobs()) == before
    served.check()


@pytest.mark.row("tubes:H10")
async def test_session_registration_is_idempotent(served: Served) -> None:
    tube = served.apart(1)[0]
    session, channel = FakeSession(), served.state.owners[home_of(served, tube)]
    for _ in range(3):
        await session.ask(channel, 0, Execute([Watch(tube.encode()), Use(tube.encode())]))
    assert served.references()[tube] == (1, 1)
    channel.closed_sessions.append(session)
    await channel.barrier()
    assert served.references() == {"default": (0, 0)}


@pytest.mark.row("tubes:T4")
@pytest.mark.parametrize("slots", [1, 4])
@simulated(examples=scaled(1, 5))
async def test_use_acquires_the_new_tube_before_releasing_the_old(system: System, slots: int) -> None:
    async with serving(system, slots, owners=FaultPlan(7, delay=1, longest=1)) as served:
        one, two = served.apart(2)
        client, other = await served.connect(), await served.connect()
        await client.use(one)
        await other.use(one)
        for old, new in ((one, two), (two, one)):
            async with waiting(client.use(new)) as wait:
                while not wait.is_over:
                    references = served.references()
                    assert references.get(old, (0, 0))[0] + references.get(new, (0, 0))[0] >= 2
                    await trio.sleep(0.05)
            assert served.references()[new][0] >= 1
        # A session that exits midway leaves no state.
        for turn in range(8):
            client = await served.connect()
            await client.exchange(f"use {two}\r\nwatch {two}\r\n".encode(), 0)
            await trio.sleep(turn / 3)
            await client.aclose()
        await trio.sleep(30)
        served.check()
        assert two not in served.references()


# -- random crashes

WORKLOAD_SECONDS = scaled(3, 10)


@pytest.mark.row("tubes:T4")
@pytest.mark.row("tubes:H4")
@pytest.mark.row("tubes:H10")
@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("what", ["owners", "sessions", "frontends"])
@pytest.mark.parametrize("seed", range(scaled(1, 1, soak=2)))
def test_crashes_lose_no_jobs_and_leak_no_references(slots: int, what: str, seed: int) -> None:
    odds = {"owners": 0.01, "sessions": 0.5, "frontends": 0.1}
    plan = FaultPlan(seed, crash=odds[what], limit=None if what == "sessions" else 9)  # within the restart limit

    @simulated(seed=seed)
    async def run(system: System) -> None:
        async with serving(system, slots, **{what: plan}) as served:
            story = ClientHistory(served, seed)
            async with trio.open_nursery() as nursery:
                for number in range(8):
                    nursery.start_soon(story.client, number)
                for _ in range(2 * WORKLOAD_SECONDS):
                    await trio.sleep(0.5)
                    served.check()
            await trio.sleep(5)
            served.check_idle()
            story.check(served)
            assert {name for name, count in served.references().items() if count != (0, 0)} == set()
        assert any(fault.kind == "crash" for fault in plan.log)

    run()


class ClientHistory:
    """The operations that clients have seen acknowledged."""

    def __init__(self, served: Served, seed: int) -> None:
        self.served = served
        self.seed = seed
        self.tubes = served.apart(5)
        self.put: set[int] = set()
        self.deleted: set[int] = set()
        self.unsure: set[int] = set()
        """Jobs that were being deleted when the connection ended."""
        self.lost_puts = 0
        """The number of puts that were in flight at a disconnect."""

    async def client(self, number: int) -> None:
        draw = random.Random(f"{self.seed} {number}")
        end = trio.current_time() + WORKLOAD_SECONDS
        while trio.current_time() < end:
            try:
                client = await self.served.connect()
            except Exception:  # its frontend has crashed
                await trio.sleep(0.1)
                continue
            try:
                while draw.random() > 0.02 and trio.current_time() < end:
                    await self.step(client, draw)
            except TubeDisconnected:
                pass
            await client.aclose()

    async def step(self, client: TubeClient, draw: random.Random) -> None:
        """Run one command and check its result."""
        tube = draw.choice(self.tubes)
        await trio.sleep(draw.choice((0, 0.05, 0.1)))
        match draw.randrange(8):
            case 0:
                await client.use(tube)
                assert await client.list_tube_used() == tube
                assert self.served.references()[tube][0] >= 1
            case 1:
                await client.watch(tube)
                assert tube in await client.list_tubes_watched()
            case 2 | 3:
                self.lost_puts += 1
                self.put.add(await client.put(b"", priority=draw.randrange(3), ttr=draw.choice((1, 100))))
                self.lost_puts -= 1
            case 4 | 5:
                job = await outcome(client.reserve(draw.randrange(2)))
                if isinstance(job, TubeJob):
                    await self.finish(client, job.id, draw)
                elif job is TubeDisconnected:
                    raise TubeDisconnected(b"")
            case 6:
                if len(await client.list_tubes_watched()) > 1:
                    await client.ignore(tube)
            case _:
                await client.stats()

    async def finish(self, client: TubeClient, job: int, draw: random.Random) -> None:
        if draw.random() < 0.3:
            result = await outcome(client.release(job, delay=draw.randrange(2)))
        elif draw.random() < 0.3:
            result = await outcome(client.bury(job))
        else:
            self.unsure.add(job)
            result = await outcome(client.delete(job))
            if result is None:
                assert job not in self.deleted, f"job {job} was deleted twice"
                self.deleted.add(job)
            if result is not TubeDisconnected:
                self.unsure.discard(job)
        if result is TubeDisconnected:
            raise TubeDisconnected(b"")

    def check(self, served: Served) -> None:
        """Check that exactly the undeleted jobs exist."""
        there = served.jobs().keys()
        assert not there & self.deleted
        assert self.put - self.deleted - self.unsure <= there, "jobs are lost"
        assert len(there - self.put) <= self.lost_puts, "found jobs that were never put"


async def test_stats_are_complete_during_an_owner_restart(served: Served) -> None:
    """The reply must wait, because a partial list of tubes would be wrong."""
    tubes = served.apart(4)
    client = await served.connect()
    for tube in tubes:
        await client.watch(tube)
        await client.use(tube)
        await client.put(b"")
    await crash_owner(served, home_of(served, tubes[2]), away=5)
    assert home_of(served, tubes[2]) not in served.owners
    assert sorted(await client.list_tubes()) == sorted(["default", *tubes])
    await crash_owner(served, home_of(served, tubes[2]), away=5)
    assert home_of(served, tubes[2]) not in served.owners
    assert (await client.stats())["current-jobs-ready"] == 4


async def test_pauses_and_tubes_of_idle_clients_survive_an_owner_restart(served: Served) -> None:
    idle, other = await served.connect(), await served.connect()
    await idle.use("empty")
    await idle.watch("empty")
    await idle.pause_tube("empty", 100)
    await trio.sleep(40)
    await crash_owner(served, home_of(served, "empty"))
    stats = await other.stats_tube("empty")
    assert (stats["current-using"], stats["current-watching"], stats["pause"]) == (1, 1, 100)
    job = await idle.put(b"")
    assert await outcome(idle.reserve(55)) is TubeTimedOut
    assert (await idle.reserve(10)).id == job
