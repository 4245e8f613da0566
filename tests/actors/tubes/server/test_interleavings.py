"""Reserves across owners under many task schedules: no job is duplicated, lost or withheld from a waiter."""

from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import System
from actors.testing import explored
from actors.tubes import TubeClient, TubeJob
from tests._scale import scaled

from ._servers import serving, waiting
from .test_races import producer_of, worker_of


@explored(schedules=scaled(6, 30))
async def test_workers_with_tubes_in_common_get_all_jobs_once(system: System) -> None:
    async with serving(system, 3) as served:
        one, two, three = served.apart(3)
        workers = [await worker_of(served, *tubes) for tubes in ((one, two), (two, three), (three, one))]
        producers = [await producer_of(served, tube) for tube in (one, two, three)]
        got: list[Any] = []
        put: list[int] = []

        async def reserve(worker: TubeClient) -> None:
            got.append(await worker.reserve())

        async def produce(producer: TubeClient) -> None:
            put.append(await producer.put(b""))

        async with trio.open_nursery() as nursery:
            for worker, producer in zip(workers, producers, strict=True):
                nursery.start_soon(reserve, worker)
                nursery.start_soon(produce, producer)
            await wait_all_tasks_blocked()
            # Depending on who got the first two jobs, the last worker may not watch the remaining job's tube.
            served.check()
            left = [number for number, state in served.jobs().items() if state == "ready"]
            assert len(got) + len(left) == 3
            for producer in producers if left else ():
                nursery.start_soon(produce, producer)
        served.check()
        assert len({job.id for job in got}) == 3
        states = list(served.jobs().values())
        assert states.count("reserved") == 3
        assert states.count("ready") == len(put) - 3


@pytest.mark.parametrize("leaves", ["time", "connection"])
@explored(schedules=scaled(6, 24))
async def test_job_passes_to_the_next_waiter_when_the_first_gives_up(system: System, leaves: str) -> None:
    async with serving(system, 2) as served:
        one, two = served.apart(2)
        first, second = await worker_of(served, one, two), await worker_of(served, two, one)
        producer = await producer_of(served, one)
        async with waiting(first.reserve(1)) as early, waiting(second.reserve(5)) as late:
            await trio.sleep(1)  # the first reserve times out now
            async with trio.open_nursery() as nursery:
                if leaves == "connection":
                    nursery.start_soon(first.aclose)
                nursery.start_soon(producer.put, b"")
        await wait_all_tasks_blocked()
        served.check()
        if leaves == "connection":
            assert late.result == TubeJob(1, b""), "the job must be available after the first client disconnects"
        else:
            assert (early.result, late.result).count(TubeJob(1, b"")) == 1
        assert served.jobs() == {1: "reserved"}
