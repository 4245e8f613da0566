"""Conformance: the order of jobs with one time, and what a backward step of the store's clock must not change."""

import pytest

from actors._jobs.table._memory import MemoryTables
from actors._jobs.table._postgres._insert import PLACE
from actors._jobs.table._sqlite._claims import promote
from actors._jobs.table._sqlite._insert import insert
from actors._jobs.table._sqlite._transaction import JobTransaction
from actors._jobs.table._values import State

from ._table import HOUR, ids, new, stored

STEP = 600


async def drain(worker):
    """Run the jobs that are due one at a time, and return their ids."""
    order = []
    while await worker.session.survey() and (claimed := await worker.claim(1)):
        order += ids(claimed)
        await worker.settle(claimed, "succeeded")
    return order


async def add(table, call, jobs):
    for part in [jobs] if call.endswith("batch") else [[job] for job in jobs]:
        if call.startswith("unique"):
            assert (await table.jobs.insert_all([job._replace(unique_key=job.id) for job in part])).ids
        else:
            assert not await table.jobs.insert(part)


CALLS = ["single", "batch", "unique", "unique batch"]


@pytest.mark.parametrize("capacity", [100, 10**9])
@pytest.mark.parametrize("lock_key", ["", "k"])
@pytest.mark.parametrize("call", CALLS)
async def test_jobs_run_in_the_order_of_their_times_and_then_of_their_inserts(table, call, lock_key, capacity):
    due = await table.jobs.now() + HOUR
    for names, offset in ("zyx", 0), ("wv", 0.001), ("ut", -0.001), ("sr", 0), ("q", -0.001):
        await add(table, call, [new(each, capacity=capacity, due=due + offset, lock_key=lock_key) for each in names])
    first = await table.jobs.get("q", "z")
    assert (first.state, first.at, first.scheduled_at) == (State.SCHEDULED, due, due)
    await table.age(2 * HOUR)
    assert "".join(await drain(await table.worker())) == "utqzyxsrwv"


@pytest.mark.parametrize("call", CALLS)
async def test_a_time_that_has_passed_does_not_overtake(table, call):
    await table.add("z")
    now = await table.jobs.now()
    await add(table, call, [new("y", due=now - 1), new("x", due=now - HOUR)])
    assert (await table.jobs.get("q", "x")).scheduled_at >= now - 0.001
    assert await drain(await table.worker()) == ["z", "y", "x"]


@pytest.mark.parametrize("capacity", [100, 10**9])
@pytest.mark.parametrize("is_surveyed", [False, True])
@pytest.mark.parametrize("call", CALLS)
async def test_a_clock_step_does_not_reorder_a_key(table, call, is_surveyed, capacity):
    worker = await table.worker()
    await add(table, call, [new(name, capacity=capacity, lock_key="k") for name in "zyx"])
    if is_surveyed:
        await worker.session.survey()
    await table.age(-STEP)
    await add(table, call, [new(name, capacity=capacity, lock_key="k") for name in "wvu"])
    assert "".join(await drain(worker)) == "zyxwvu"


async def test_after_a_clock_step_a_delayed_job_neither_holds_up_a_key_nor_overtakes(table):
    worker = await table.worker()
    await table.add(*"zyx", lock_key="k")
    await worker.session.survey()
    await table.age(-STEP)
    await table.add("later", lock_key="k", delay=STEP / 2)
    await table.add(*"wv", lock_key="k", delay=10)
    await table.age(20)
    await worker.settle(await worker.claim(), "succeeded")  # before any survey has seen that they are due
    assert "".join(await drain(worker)) == "yxwv"


async def test_after_a_clock_step_a_job_that_an_operator_retries_goes_last(table):
    worker = await table.worker()
    await table.add(*"zyx", lock_key="k")
    await worker.session.survey()
    await worker.settle(await worker.claim(), "failed")
    await table.age(-STEP)
    assert await table.jobs.control.retry("q", "z") == 1
    assert "".join(await drain(worker)) == "yxz"


@pytest.mark.parametrize("table_url", ["postgres"], indirect=True)
@pytest.mark.parametrize("step", [15, STEP])
async def test_a_clock_step_does_not_postpone_a_rescue(table, step):
    await table.add("a", "b")
    dead, live, rescuer = [await table.worker() for _ in range(3)]
    await dead.claim(1)
    await live.claim(1)
    await table.set_health([dead], silent_for=12 - step)
    await table.set_health([live, rescuer], silent_for=-step, healthy_for=HOUR - step)
    assert (await rescuer.beat()).rescued == 0
    await table.sql("UPDATE tenure_job_workers SET beat_at = beat_at - 9")
    assert (await rescuer.beat()).rescued == 1
    assert (await table.listed(State.READY), await table.listed(State.RUNNING)) == (["a"], ["b"])


@pytest.mark.parametrize("table_url", ["postgres"], indirect=True)
async def test_a_job_goes_behind_its_ties_that_became_due_during_its_insert(table):
    due = await table.jobs.now() - 1
    await table.restore([stored(name, due + place / 1e6, lock_key="k") for place, name in enumerate("zyx")])
    [(at,)] = await table.sql(f"SELECT {PLACE}('shop', 'k', {due}, 0, {due - 0.001}, 0)")
    assert at > (await table.jobs.get("q", "x")).at


def test_a_job_goes_behind_its_ties_that_became_due_while_it_waited_for_a_sqlite_file():
    tables = MemoryTables("embedded:")

    def run(now, function, *arguments):
        return tables.run(
            "test", JobTransaction(tables.connection, "shop", now, 0, ""), lambda tx: function(tx, *arguments)
        )

    run(99, insert, [new(name, due=100, lock_key="k") for name in "zyx"])
    run(101, promote)
    run(99.5, insert, [new("w", due=100, lock_key="k")])
    assert [id for (id,) in tables.connection.execute("SELECT id FROM tenure_jobs ORDER BY at, id")] == [*"zyxw"]
