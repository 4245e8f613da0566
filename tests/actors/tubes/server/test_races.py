"""Races between clients: no job is lost, duplicated or withheld from a waiter."""

import random
from collections import Counter

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import System
from actors.testing import FaultPlan, simulated
from actors.tubes import TubeClient, TubeJob, TubeTimedOut
from tests._scale import scaled

from ._servers import Served, outcome, serving, waiting

SLOW = {"delay": 0.5, "longest": 0.01}
"""Owners that take up to 10 ms for half of the messages."""


async def worker_of(served: Served, *tubes: str) -> TubeClient:
    """A client that watches these tubes, and not `default`."""
    client = await served.connect()
    for tube in tubes:
        await client.watch(tube)
    await client.ignore("default")
    return client


async def producer_of(served: Served, tube: str) -> TubeClient:
    """A client that uses this tube."""
    client = await served.connect()
    await client.use(tube)
    return client


# -- two jobs for one waiter


@pytest.mark.row("tubes:H4")
@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("is_slow", [False, True], ids=["quick", "slow"])
@simulated(examples=scaled(1, 5))
async def test_simultaneous_offers_reserve_only_one_job(system: System, slots: int, is_slow: bool) -> None:
    plan = FaultPlan(len(system.name) + slots, **SLOW) if is_slow else None
    async with serving(system, slots, owners=plan) as served:
        one, two = served.apart(2)
        worker = await worker_of(served, one, two)
        producers = [await producer_of(served, tube) for tube in (one, two)]
        for _ in range(scaled(8, 20)):
            ids: list[int] = []

            async def put(producer: TubeClient) -> None:
                ids.append(await producer.put(b""))  # noqa: B023 (it ends within the turn)

            async with waiting(worker.reserve()) as wait, trio.open_nursery() as nursery:
                for producer in producers:
                    nursery.start_soon(put, producer)
            got: int = wait.result.id
            (left,) = set(ids) - {got}
            await wait_all_tasks_blocked()
            served.check()
            assert served.jobs() == {got: "reserved", left: "ready"}
            assert (await producers[0].stats_job(left))["reserves"] == 0
            assert (await producers[0].stats_job(got))["reserves"] == 1
            assert await worker.reserve(0) == TubeJob(left, b"")
            await worker.delete(got)
            await worker.delete(left)


@pytest.mark.row("tubes:H4")
@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("is_slow", [False, True], ids=["quick", "slow"])
@simulated(examples=scaled(1, 5))
async def test_declined_offer_goes_to_the_next_waiter(system: System, slots: int, is_slow: bool) -> None:
    plan = FaultPlan(len(system.name) + slots, **SLOW) if is_slow else None
    async with serving(system, slots, owners=plan) as served:
        one, two = served.apart(2)
        first, second = await worker_of(served, one, two), await worker_of(served, one)
        producers = [await producer_of(served, tube) for tube in (two, one)]
        for _ in range(scaled(8, 20)):
            start = trio.current_time()
            async with (
                waiting(first.reserve()) as wait,
                waiting(second.reserve(10)) as other,
                trio.open_nursery() as nursery,
            ):
                for producer in producers:
                    nursery.start_soon(producer.put, b"")
            assert isinstance(wait.result, TubeJob)
            if other.result is TubeTimedOut:  # the first one has the only job that both could have
                assert (await second.stats_job(wait.result.id))["tube"] == one
            else:
                assert trio.current_time() - start < 0.5
                assert other.result.id != wait.result.id
            for number in served.jobs():
                await (second if isinstance(other.result, TubeJob) and other.result.id == number else first).delete(
                    number
                )


@pytest.mark.parametrize("slots", [1, 4])
@simulated(examples=scaled(1, 3))
async def test_nonblocking_reserve_can_take_an_offered_job(system: System, slots: int) -> None:
    """Two jobs are ready, and the competing client can take only one."""
    async with serving(system, slots, sessions=FaultPlan(0, delay=1, longest=1)) as served:
        one, two = served.apart(2)
        undecided, client = await worker_of(served, one, two), await worker_of(served, one, two)
        producer = await served.connect()
        async with waiting(undecided.reserve()) as wait:
            replies = await producer.exchange(
                f"use {one}\r\nput 0 0 9 0\r\n\r\nuse {two}\r\nput 0 0 9 0\r\n\r\n".encode(), 4
            )
            assert replies[3] == b"INSERTED 2\r\n"
            answer = await outcome(client.reserve(0))
        assert isinstance(answer, TubeJob)
        assert {answer.id, wait.result.id} == {1, 2}


# -- races with a timeout


@pytest.mark.row("tubes:H5")
@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("seed", range(scaled(1, 3)))
def test_reserve_never_both_succeeds_and_times_out(slots: int, count: int, seed: int) -> None:
    plan = FaultPlan(seed, delay=0.7, longest=2.0)

    @simulated(seed=seed)
    async def run(system: System) -> None:
        draw = random.Random(seed)
        told: Counter[bool] = Counter()
        async with serving(system, slots, owners=plan) as served:
            tubes = served.apart(count)
            worker, producer = await worker_of(served, *tubes), await producer_of(served, tubes[0])
            for _ in range(scaled(25, 150)):
                async with waiting(worker.reserve(1)) as wait:
                    await trio.sleep(draw.uniform(0, 2 * count))
                    job = await producer.put(b"", ttr=3600)
                figures = await producer.stats_job(job)
                told[wait.result is TubeTimedOut] += 1
                if wait.result is TubeTimedOut:
                    assert (figures["state"], figures["reserves"]) == ("ready", 0)
                    assert await worker.reserve() == TubeJob(job, b"")
                else:
                    assert wait.result == TubeJob(job, b"")
                    assert (figures["state"], figures["reserves"]) == ("reserved", 1)
                await worker.delete(job)
                assert served.jobs() == {}
        assert len(told) == 2, "the test must cover both outcomes"

    run()


# -- concurrency


@pytest.mark.row("tubes:H1")
@pytest.mark.parametrize("slots", [1, 4])
@simulated(examples=scaled(1, 3))
async def test_ids_are_unique_and_consecutive_across_tubes(system: System, slots: int) -> None:
    async with serving(system, slots, owners=FaultPlan(slots, **SLOW)) as served:
        first = await served.connect()
        ids: list[int] = []
        for tube in served.apart(4):
            await first.use(tube)
            ids.append(await first.put(b""))
        assert ids == [1, 2, 3, 4]

        async def put(tube: str) -> None:
            client = await producer_of(served, tube)
            own = [await client.put(b"") for _ in range(25)]
            assert own == sorted(own)
            ids.extend(own)

        async with trio.open_nursery() as nursery:
            for tube in 2 * served.apart(4):
                nursery.start_soon(put, tube)
        assert sorted(ids) == list(range(1, 205))


@pytest.mark.row("tubes:H4")
@pytest.mark.row("tubes:H6")
@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("seed", range(2))
def test_every_job_is_finished_once_by_a_client_that_had_it(slots: int, seed: int) -> None:
    """Clients connect, reserve jobs and disconnect at random points."""
    plan = FaultPlan(seed, delay=0.1, longest=0.005)

    @simulated(seed=seed)
    async def run(system: System) -> None:
        finished: Counter[int] = Counter()
        held: dict[int, object] = {}
        unsure: set[int] = set()
        async with serving(system, slots, owners=plan if seed % 2 else None) as served:
            tubes = served.apart(6)
            expected = scaled(50, 250)

            async def produce(number: int) -> None:
                producer = await producer_of(served, tubes[number])
                for _ in range(expected // 5):
                    await producer.put(b"", priority=number % 2, ttr=3600)
                await producer.aclose()

            async def work(number: int) -> None:
                draw = random.Random(f"{seed} {number}")
                while len(finished) < expected - len(unsure):
                    client = await worker_of(served, *draw.sample(tubes[:5], draw.randrange(1, 5)), tubes[5])
                    with trio.move_on_after(draw.uniform(0, 0.05)):
                        while True:
                            await work_once(client, draw)
                    await client.aclose()
                    for job in [job for job, holder in held.items() if holder is client]:
                        del held[job]

            async def work_once(client: TubeClient, draw: random.Random) -> None:
                job = (await client.reserve()).id
                assert job not in held, f"job {job} is with two clients"
                held[job] = client
                if draw.random() < 0.3:
                    await trio.sleep(0.001)
                del held[job]
                if draw.random() < 0.2:
                    await client.release(job, priority=draw.randrange(2))
                    return
                unsure.add(job)
                await client.delete(job)
                unsure.discard(job)
                finished[job] += 1

            async with trio.open_nursery() as nursery:
                for number in range(5):
                    nursery.start_soon(produce, number)
                for number in range(16):
                    nursery.start_soon(work, number)
            await trio.sleep(1)  # slow owners notice disconnects late
            served.check_idle()
            left = served.jobs()
            assert set(finished.values()) == {1}
            assert not left.keys() & finished.keys()
            assert left.keys() | finished.keys() | unsure == set(range(1, expected + 1))

    run()
