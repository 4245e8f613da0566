"""Reserve order and timing, which must not depend on the slot count."""

import random

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors.tubes import TubeDeadlineSoon, TubeJob, TubeNotFound, TubeTimedOut
from actors.tubes._frontend._connection import StreamConnection

from ._servers import Served, outcome, waiting

# -- order


@pytest.mark.row("tubes:H3")
async def test_jobs_come_by_priority_and_then_by_id_over_all_tubes(served: Served) -> None:
    draw = random.Random(3)
    tubes = served.apart(12)
    producer, worker = await served.connect(), await served.connect()
    jobs: list[tuple[int, int]] = []
    for _ in range(300):
        await producer.use(draw.choice(tubes))
        priority = draw.randrange(6)
        jobs.append((priority, await producer.put(b"", priority=priority)))
    for tube in draw.sample(tubes, len(tubes)):
        await worker.watch(tube)

    got = [(await worker.reserve(0)).id for _ in jobs]

    assert got == [number for _, number in sorted(jobs)]
    assert await outcome(worker.reserve(0)) is TubeTimedOut


@pytest.mark.row("tubes:H3")
async def test_requeued_job_keeps_its_position(served: Served) -> None:
    one, two = served.apart(2)
    client = await served.connect()
    await client.watch(one)
    await client.watch(two)
    for tube in (one, two, one, two):
        await client.use(tube)
        await client.put(b"")
    first, second = await client.reserve(0), await client.reserve(0)
    await client.release(second.id)
    await client.release(first.id)

    assert [(await client.reserve(0)).id for _ in range(4)] == [1, 2, 3, 4]


@pytest.mark.row("tubes:H3")
async def test_reserve_finds_a_ready_job_in_any_slot(served: Served) -> None:
    """A reserve with timeout 0 does not wait, so it must query every owner."""
    tubes = served.apart(4)
    producer, worker = await served.connect(), await served.connect()
    for tube in tubes:
        await worker.watch(tube)
    for number, tube in enumerate(tubes, 1):
        assert await outcome(worker.reserve(0)) is TubeTimedOut
        await producer.use(tube)
        await producer.put(b"only one")
        assert await worker.reserve(0) == TubeJob(number, b"only one")
        await worker.delete(number)


async def test_waiters_are_served_in_fifo_order(served: Served) -> None:
    tubes = served.apart(2)
    producer = await served.connect()
    await producer.use(tubes[0])
    got: list[tuple[int, int]] = []

    async def work(number: int) -> None:
        client = await served.connect()
        for tube in tubes:
            await client.watch(tube)
        got.append((number, (await client.reserve()).id))

    async with trio.open_nursery() as nursery:
        for number in range(5):
            nursery.start_soon(work, number)
            await wait_all_tasks_blocked()
        for _ in range(5):
            await producer.put(b"")
            await wait_all_tasks_blocked()
    assert got == [(0, 1), (1, 2), (2, 3), (3, 4), (4, 5)]


async def test_waiter_gets_the_first_ready_job_regardless_of_priority(served: Served) -> None:
    one, two = served.apart(2)
    producer, worker = await served.connect(), await served.connect()
    for tube, priority, delay in ((one, 20, 1), (two, 10, 2)):
        await worker.watch(tube)
        await producer.use(tube)
        await producer.put(b"", priority=priority, delay=delay)
    assert (await worker.reserve()).id == 1
    await worker.release(1, priority=20)
    await trio.sleep(2)
    assert (await worker.reserve()).id == 2


# -- time-outs


async def test_reserve_times_out(served: Served) -> None:
    client = await served.connect()
    await client.watch(served.apart(1)[0])
    for seconds in (0, 1, 7):
        start = trio.current_time()
        assert await outcome(client.reserve(seconds)) is TubeTimedOut
        assert trio.current_time() - start == pytest.approx(seconds)


@pytest.mark.parametrize("seconds", [100_000, 2**31 - 1])
async def test_very_long_timeouts_are_honored(served: Served, seconds: int) -> None:
    tube = served.apart(1)[0]
    producer, worker = await served.connect(), await served.connect()
    await worker.watch(tube)
    await producer.use(tube)
    async with waiting(worker.reserve(seconds)) as wait:
        await trio.sleep(80_000)
        assert not wait.is_over
        await producer.put(b"late")
    assert wait.result == TubeJob(1, b"late")


async def test_completed_reserve_leaves_no_timeout_behind(served: Served) -> None:
    """The job's TTR still expires after 3 seconds, although the client is no longer waiting."""
    tube = served.apart(1)[0]
    client, other = await served.connect(), await served.connect()
    await client.use(tube)
    await client.watch(tube)
    await client.put(b"", ttr=3)
    await client.reserve(1)
    await trio.sleep(2.9)
    assert (await other.stats_job(1))["state"] == "reserved"
    await trio.sleep(0.2)
    figures = await other.stats_job(1)
    assert (figures["state"], figures["timeouts"]) == ("ready", 1)


async def test_delay_expires_on_an_idle_server(served: Served) -> None:
    client = await served.connect()
    tube = served.apart(1)[0]
    await client.use(tube)
    await client.put(b"", delay=1)
    await trio.sleep(0.9)
    assert (await client.stats_tube(tube))["current-jobs-delayed"] == 1
    await trio.sleep(0.2)
    assert (await client.stats_tube(tube))["current-jobs-ready"] == 1


# -- time to run


@pytest.mark.row("tubes:H7")
async def test_deadline_soon_covers_all_owners(served: Served) -> None:
    one, two, three = served.apart(3)
    worker, other = await served.connect(), await served.connect()
    for tube, ttr in ((one, 3), (two, 10)):
        await worker.use(tube)
        await worker.watch(tube)
        await worker.put(b"", ttr=ttr)
    await worker.reserve(0)
    await worker.reserve(0)
    start = trio.current_time()
    # DEADLINE_SOON depends on reserved jobs, not on watched tubes.
    await worker.watch(three)
    for tube in (one, two, "default"):
        await worker.ignore(tube)

    assert await outcome(worker.reserve()) is TubeDeadlineSoon
    assert trio.current_time() - start == pytest.approx(2)
    await worker.touch(1)
    assert await outcome(worker.reserve(1)) is TubeTimedOut
    assert await outcome(worker.reserve()) is TubeDeadlineSoon
    assert trio.current_time() - start == pytest.approx(4)

    await other.watch(one)
    assert await other.reserve() == TubeJob(1, b"")
    assert trio.current_time() - start == pytest.approx(5)
    assert (await other.stats_job(1))["timeouts"] == 1
    for call in (worker.touch(1), worker.release(1), worker.bury(1), worker.delete(1)):
        assert await outcome(call) is TubeNotFound
    assert await outcome(worker.reserve()) is TubeDeadlineSoon
    assert trio.current_time() - start == pytest.approx(9)


@pytest.mark.row("tubes:H7")
async def test_blocking_and_immediate_reserves_are_equivalent(served: Served) -> None:
    one, two = served.apart(2)
    producer, worker = await served.connect(), await served.connect()
    await producer.use(one)
    await worker.watch(one)
    await worker.ignore("default")
    async with waiting(worker.reserve()):
        await producer.put(b"", ttr=5)
    await worker.watch(two)
    await worker.ignore(one)
    start = trio.current_time()
    assert await outcome(worker.reserve()) is TubeDeadlineSoon
    assert trio.current_time() - start == pytest.approx(4)


@pytest.mark.row("tubes:H7")
async def test_reserve_job_affects_the_next_pipelined_reserve(served: Served) -> None:
    one, two = served.apart(2)
    producer, worker = await served.connect(), await served.connect()
    await producer.use(one)
    await producer.put(b"", ttr=5)
    await worker.watch(two)
    await worker.ignore("default")
    await outcome(worker.reserve(0))  # the next job lookup tries this slot first
    start = trio.current_time()
    replies = await worker.exchange(b"reserve-job 1\r\nreserve\r\n", 2)
    assert replies == [b"RESERVED 1 0\r\n\r\n", b"DEADLINE_SOON\r\n"]
    assert trio.current_time() - start == pytest.approx(4)


@pytest.mark.row("tubes:H7")
async def test_ready_job_takes_precedence_over_deadline_soon(served: Served) -> None:
    one, two = served.apart(2)
    client = await served.connect()
    for tube in (one, two):
        await client.use(tube)
        await client.watch(tube)
        await client.put(b"", ttr=2)
    await client.reserve(0)
    await trio.sleep(1.3)
    assert await client.reserve() == TubeJob(2, b"")
    assert await outcome(client.reserve(0)) is TubeDeadlineSoon


@pytest.mark.row("tubes:H7")
async def test_one_second_ttr_always_gives_deadline_soon(served: Served) -> None:
    one, two = served.apart(2)
    client = await served.connect()
    await client.use(one)
    await client.put(b"", ttr=0)
    await client.watch(one)
    await client.watch(two)
    await client.reserve()
    assert (await client.stats_job(1))["ttr"] == 1
    assert [await outcome(client.reserve(wait)) for wait in (0, 5, None)] == [TubeDeadlineSoon] * 3
    await trio.sleep(1)
    assert await client.reserve() == TubeJob(1, b"")
    assert (await client.stats_job(1))["timeouts"] == 1


async def test_expired_job_goes_to_a_waiter(served: Served) -> None:
    one, two = served.apart(2)
    slow, other = await served.connect(), await served.connect()
    await slow.use(one)
    await slow.watch(one)
    await slow.put(b"", ttr=2)
    await slow.reserve()
    start = trio.current_time()
    await other.watch(one)
    await other.watch(two)
    assert await other.reserve() == TubeJob(1, b"")
    assert trio.current_time() - start == pytest.approx(2)
    assert (await other.stats())["job-timeouts"] == 1
    await other.delete(1)
    assert await outcome(slow.delete(1)) is TubeNotFound


async def test_touch_restarts_ttr(served: Served) -> None:
    tube = served.apart(1)[0]
    client = await served.connect()
    await client.use(tube)
    await client.watch(tube)
    await client.put(b"", ttr=3)
    await client.reserve()
    for _ in range(4):
        await trio.sleep(2.5)
        await client.touch(1)
    assert (await client.stats_job(1))["time-left"] == 3
    await trio.sleep(3)
    assert await outcome(client.touch(1)) is TubeNotFound


# -- pauses


async def test_pause_applies_to_waiting_clients(served: Served) -> None:
    one, two = served.apart(2)
    producer, worker = await served.connect(), await served.connect()
    await producer.use(one)
    await worker.watch(one)
    await worker.watch(two)
    start = trio.current_time()
    async with waiting(worker.reserve()) as wait:
        await producer.pause_tube(one, 3)
        await producer.put(b"")
        assert (await producer.peek_ready()).id == 1
        await trio.sleep(2.9)
        assert not wait.is_over
    assert wait.result == TubeJob(1, b"")
    assert trio.current_time() - start == pytest.approx(3)


async def test_unpausing_wakes_waiters(served: Served) -> None:
    one, two = served.apart(2)
    producer, worker = await served.connect(), await served.connect()
    await producer.use(one)
    await worker.watch(one)
    await worker.watch(two)
    await producer.pause_tube(one, 1000)
    await producer.put(b"")
    start = trio.current_time()
    async with waiting(worker.reserve()) as wait:
        await producer.pause_tube(one, 500)
        await trio.sleep(1)
        assert not wait.is_over
        await producer.pause_tube(one, 0)
    assert wait.result == TubeJob(1, b"")
    assert trio.current_time() - start == pytest.approx(1)


async def test_paused_jobs_are_accessible_by_id(served: Served) -> None:
    one, two = served.apart(2)
    client = await served.connect()
    await client.use(one)
    await client.watch(one)
    await client.put(b"body")
    await client.pause_tube(one, 60)
    await client.use(two)
    assert await outcome(client.reserve(0)) is TubeTimedOut
    assert await client.reserve_job(1) == TubeJob(1, b"body")
    assert await outcome(client.reserve_job(1)) is TubeNotFound


# -- jobs by their ids


@pytest.mark.row("tubes:H2")
async def test_job_is_found_in_any_slot(served: Served) -> None:
    """Every command that takes a job ID works for a client that neither uses nor watches the tube."""
    tubes = served.apart(4)
    producer, stranger = await served.connect(), await served.connect()
    for tube in tubes:
        await producer.use(tube)
        await producer.watch(tube)
        for _ in range(6):
            await producer.put(tube.encode())
    for number in range(1, 25):
        tube = tubes[(number - 1) // 6]
        assert (await stranger.stats_job(number))["tube"] == tube
        assert await stranger.peek(number) == TubeJob(number, tube.encode())
        assert await stranger.reserve_job(number) == TubeJob(number, tube.encode())
        match number % 6:
            case 0:
                await stranger.release(number, delay=9)
                await stranger.kick_job(number)
                await stranger.delete(number)
            case 1:
                await stranger.bury(number)
                await producer.kick_job(number)
                await producer.delete(number)
            case _:
                await stranger.touch(number)
                assert await outcome(producer.delete(number)) is TubeNotFound
                await stranger.delete(number)
        assert await outcome(stranger.peek(number)) is TubeNotFound


async def test_blocking_reserve_delays_pipelined_commands(served: Served) -> None:
    one, two = served.apart(2)
    client, other = await served.connect(), await served.connect()
    await client.watch(one)
    await client.watch(two)
    await client.exchange(b"reserve\r\nuse behind\r\nput 0 0 9 1\r\nx\r\nlist-tube-used\r\n", 0)
    await trio.sleep(5)
    assert "behind" not in await other.list_tubes()
    await other.use(two)
    await other.put(b"go")
    assert await client.exchange(b"", 4) == [
        b"RESERVED 1 2\r\ngo\r\n",
        b"USING behind\r\n",
        b"INSERTED 2\r\n",
        b"USING behind\r\n",
    ]


async def test_startup_wait_counts_from_client_arrival(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    """greenstalk's tests depend on this: they send commands 0.1 s after starting the server."""
    monkeypatch.setattr(StreamConnection, "waited", lambda wire: 5.0)
    early, producer, worker = await served.connect(), await served.connect(), await served.connect()
    began = trio.current_time()

    assert await outcome(early.reserve(6)) is TubeTimedOut
    assert trio.current_time() - began == pytest.approx(1)
    await producer.put(b"", delay=7)  # its first command
    await worker.reserve(60)
    assert trio.current_time() - began == pytest.approx(3)
    assert await outcome(early.reserve(6)) is TubeTimedOut
    assert trio.current_time() - began == pytest.approx(9)
