"""Conformance: a job that waits for a commit has its place behind its lock key from its insert."""

import pytest

from actors._jobs.table._commit_waits import wait_delay
from actors._jobs.table._control import Release

from ._table import ids
from .test_order import drain


async def add_waiting(table, *names, delay=0.0, skew=0.0):
    """`skew` is how far the producer's clock is ahead."""
    await table.add(*names, lock_key="k", delay=wait_delay(delay), scheduled_at=await table.jobs.now() + delay + skew)
    return [Release(name, "q", delay, None) for name in names]


@pytest.mark.parametrize("skew", [-3, 0, 3])
@pytest.mark.parametrize("ending", ["release", "late release", "crash"])
@pytest.mark.parametrize("has_holder", [False, True])
async def test_later_jobs_wait_and_earlier_ones_do_not(table, skew, ending, has_holder):
    worker, earlier = await table.worker(), ["z", "y"] * has_holder
    for name in earlier:
        await table.add(name, lock_key="k")
    first, second = await add_waiting(table, "x", "w", skew=skew), await add_waiting(table, "v")
    await table.add("u", lock_key="k")
    await table.add("other", lock_key="another key")
    await table.jobs.control.release(second)
    assert sorted(await drain(worker)) == sorted([*earlier, "other"])
    await table.age({"release": 0, "late release": 10, "crash": 21}[ending])
    if ending != "crash":
        await table.jobs.control.release(first)
    assert await drain(worker) == ["x", "w", "v", "u"]


async def test_key_is_not_passed_over_a_job_that_no_survey_has_promoted(table):
    worker = await table.worker()
    await table.add("z", lock_key="k")
    await worker.session.survey()
    running = await worker.claim()
    await add_waiting(table, "y")
    await table.add("x", lock_key="k")
    await worker.session.survey()
    await table.age(60)
    await worker.settle(running, "succeeded")
    assert ids(await worker.claim()) in ([], ["y"])
    assert await drain(worker) == ["y", "x"]


@pytest.mark.parametrize("ending", ["release", "crash"])
async def test_place_of_a_delayed_job_is_its_own_time(table, ending):
    worker, waiting = await table.worker(), await add_waiting(table, "z", delay=5)
    await table.add("y", lock_key="k")
    assert await drain(worker) == ["y"]
    await table.age(6)
    await table.add("x", lock_key="k")
    assert await drain(worker) == []
    await (table.jobs.control.release(waiting) if ending == "release" else table.age(15))
    assert await drain(worker) == ["z", "x"]


@pytest.mark.parametrize("how", ["delete", "cancel"])
async def test_key_is_passed_on_when_the_job_is_removed(table, how):
    worker, control = await table.worker(), table.jobs.control
    await add_waiting(table, "z")
    await table.add("y", lock_key="k")
    assert await drain(worker) == []
    await (control.cancel("q", ["z"]) if how == "cancel" else control.release([Release("z", "q", None, None)]))
    assert await drain(worker) == ["y"]


@pytest.mark.parametrize("delay", [19.995, 20, 20.25, 20.4])
async def test_ordinary_delay_of_the_same_length_keeps_no_place(table, delay):
    await table.add("z", "y", lock_key="k", delay=delay)
    await table.add("x", lock_key="k")
    assert await drain(await table.worker()) == ["x"]


async def renewed(table, waiting):
    dues = await table.jobs.control.renew([each.id for each in waiting])
    return [each._replace(due=dues[each.id]) for each in waiting]


@pytest.mark.parametrize("delay", [0, 5, 25])
@pytest.mark.parametrize("ending", ["release", "crash"])
async def test_a_renewed_job_keeps_waiting_and_keeps_its_place(table, delay, ending):
    worker, waiting = await table.worker(), await add_waiting(table, "z", "y", delay=delay)
    later = []
    for name in "xwvu":
        await table.age(15)
        waiting = await renewed(table, waiting)
        is_behind = delay < 15 or name != "x"
        if is_behind and (table.kind != "postgres" or name == "u"):  # There, only jobs after the last renewal wait.
            await table.add(name, lock_key="k")
            later.append(name)
        assert await drain(worker) == []
    await (table.jobs.control.release(waiting) if ending == "release" else table.age(21))
    assert await drain(worker) == ["z", "y", *later]


async def test_a_renewal_changes_no_job_that_is_ready_or_has_a_long_delay(table):
    await table.add("z")
    await table.add("y", delay=60)
    await table.add("x", delay=5)
    assert [*await table.jobs.control.renew(["z", "y", "x", "unknown"])] == ["x"]
    worker = await table.worker()
    await table.age(10)
    assert await drain(worker) == ["z"]
    await table.age(30)
    assert await drain(worker) == ["x"]
