"""Under an open snapshot, lock keys and limits skip the dead rows, and stay exact."""

from contextlib import ExitStack

import psycopg
import pytest

from actors._jobs.table._values import QueueDeclaration, Settlement, State

from ._table import HOUR, ids, new, stored
from .test_order import drain
from .test_postgres import LARGE, other, table_url
from .test_postgres_keys import insert_incoming

__all__ = ["other", "table_url"]

HISTORY = 300


@pytest.fixture
def begin(other):
    def begin():
        connection = stack.enter_context(psycopg.connect(other.info.dsn))
        connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        return connection

    with ExitStack() as stack:
        yield begin


async def run_history(table, worker, prefix="old", **fields):
    """Run jobs that have been due for a minute, each of which leaves dead index entries."""
    await table.jobs.insert([new(f"{prefix}{n}", capacity=LARGE, **fields) for n in range(HISTORY)])
    await table.sql(f"UPDATE tenure_jobs SET at = at - 60 WHERE starts_with(id, '{prefix}')")
    await table.sql("UPDATE tenure_job_meta SET confirmations = confirmations + 1")  # as a step of the clock does
    await worker.join()  # The update has moved the jobs below any floors, and only joining discards those at once.
    await worker.session.survey()
    claimed = await worker.claim(1)
    for _ in range(HISTORY):
        [job] = claimed
        claimed = await worker.session.exchange(
            worker.epoch, [Settlement(job.id, job.runs, "succeeded")], [("q", 1)], None
        )


async def floors(table):
    """Return the number of floors that the worker's server session has."""
    query = "SELECT count(nullif(current_setting('tenure.floor_' || n, true), '')) FROM generate_series(0, 255) n"
    return int((await table.jobs.pool.run("test", query, None)).get_value(0, 0))


async def entries_read(table, index):
    """Return the entries that all server sessions have read in an index.

    An idle session reports its count up to ten seconds late, and the pool may change sessions between two calls. So
    the result can be too low, and the difference between two results would be too high.
    """
    await table.jobs.pool.run("test", "SELECT pg_stat_force_next_flush()", None)
    query = f"SELECT pg_stat_get_tuples_returned('{index}'::regclass)"
    return int((await table.jobs.pool.run("test", query, None)).get_value(0, 0))


@pytest.mark.parametrize("priority", [0, 5])
@pytest.mark.parametrize("option", ["lock", "limit"])
async def test_a_job_does_not_read_the_entries_of_all_jobs_before_it(table, begin, option, priority):
    fields = {"lock_key": "k" * (option == "lock"), "priority": priority}
    await table.jobs.declare([QueueDeclaration("q", LARGE, 1 if option == "limit" else None, True)])
    worker, _ = await table.worker(), begin()
    histories = 5
    for number in range(histories):
        await run_history(table, worker, f"old{number}-", **fields)
    index = "tenure_jobs_by_lock_key" if option == "lock" else "tenure_jobs_by_queue"
    jobs = histories * HISTORY
    average_jobs_before = jobs / 2  # Each of them has left several entries.
    assert 0 < await entries_read(table, index) / jobs < average_jobs_before


@pytest.mark.parametrize("is_admitted", [False, True])
async def test_a_job_that_commits_below_the_floor_keeps_its_place_in_line(table, begin, is_admitted):
    worker, _, late = await table.worker(), begin(), begin()
    insert_incoming(late, "late", "k", age=HOUR)
    await run_history(table, worker, lock_key="k")
    await table.add("holder", lock_key="k")
    await worker.session.survey()
    holder = await worker.claim()
    assert await floors(table) == 1
    late.commit()
    await table.add("next", lock_key="k")
    if is_admitted:
        await (await table.worker(jobs=await table.other_client())).session.survey()
    await worker.settle(holder, "succeeded")
    assert await drain(await table.worker()) == ["late1", "next"]


@pytest.mark.parametrize("arrival", ["late commit", "transfer", "priority"])
async def test_a_running_job_below_the_floor_counts_toward_the_limit(table, begin, arrival):
    await table.jobs.declare([QueueDeclaration("q", LARGE, 1, True)])
    worker, _, late = await table.worker(), begin(), begin()
    if arrival == "late commit":
        insert_incoming(late, "first", "k", age=HOUR)
    await run_history(table, worker)
    assert await floors(table) == 1
    late.commit()
    if arrival == "transfer":
        await table.restore([stored("first1", await table.jobs.now() - HOUR)])
    elif arrival == "priority":
        await table.add("first1", priority=7)
    await table.add("second")
    await (second := await table.worker()).session.survey()
    assert ids(await second.claim()) == ["first1"]
    assert (await worker.claim(), await table.listed(State.RUNNING)) == ([], ["first1"])
