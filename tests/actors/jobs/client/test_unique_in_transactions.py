"""`unique=` with `connection=`: no transaction waits for another, and none keeps a job from starting."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import product

import psycopg
import pytest
import trio

from tests._postgres import TIMEOUT, sql
from tests.actors.app._support import until

from .test_connection import make_job, stored, url

__all__ = ["make_job", "url"]

LEVELS = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]


@pytest.fixture
def begin(url):
    """A function that opens a transaction with a snapshot. Any wait for a lock fails it."""

    def begin(level="READ COMMITTED"):
        connection = stack.enter_context(psycopg.connect(url))
        connection.execute(f"SET TRANSACTION ISOLATION LEVEL {level}; SET LOCAL lock_timeout = '5s'; SELECT 1")
        return connection

    with ExitStack() as stack:
        yield begin


@pytest.fixture
def job(make_job):
    job = make_job()
    job.list_sync()  # creates the tables
    job.cancel_sync(job.enqueue_sync("creates the queue"))
    return job


def add(job, key, connection=None):
    return job.options(unique=key, connection=connection).enqueue_sync(str(key))


def add_many(job, keys, connection=None):
    return job.app.enqueue_many_sync([job.options(unique=key, connection=connection).prepare(str(key)) for key in keys])


def waiting(job):
    """Return the keys of the waiting jobs by id. A job's argument is its key."""
    return {each.id: each.arguments["value"] for each in job.list_sync("waiting", limit=1000)}


@pytest.mark.parametrize(("level", "count"), [*product(LEVELS, [1, 100])])
def test_transactions_that_take_keys_in_opposite_orders_both_commit(job, begin, level, count):
    first, second, low, high = begin(level), begin(level), range(count), range(count, 2 * count)
    ids = add_many(job, low, first), add_many(job, high, second), add_many(job, high, first), add_many(job, low, second)
    assert add_many(job, high, first) == ids[2]
    first.commit()
    if level == "SERIALIZABLE":  # Each has looked for the other's jobs.
        second.rollback()
        ids = ids[0], ids[2]
    second.commit()
    assert waiting(job).keys() == {id for each in ids for id in each}
    assert {*waiting(job).values()} == {str(key) for key in range(2 * count)}
    assert {*add_many(job, range(2 * count))} <= {id for each in ids for id in each}


@pytest.mark.parametrize(("level", "count"), [*product(LEVELS, [1, 100])])
@pytest.mark.parametrize("ending", ["commit", "rollback"])
def test_other_enqueues_share_one_extra_job_while_a_transaction_has_their_key(job, begin, level, count, ending):
    own = add_many(job, range(count), connection := begin(level))
    extra = add(job, key := count - 1)
    assert {add(job, key), *(add(job, key, begin(each)) for each in LEVELS)} == {extra}
    getattr(connection, ending)()
    assert waiting(job).keys() == {extra, *(own if ending == "commit" else ())}
    assert waiting(job)[extra] == str(key)
    assert add(job, key) == (own[-1] if ending == "commit" else extra)


@pytest.mark.parametrize("count", [1, 100])
def test_a_batch_does_not_wait_for_a_transaction_that_has_one_of_its_keys(job, begin, count):
    own = add_many(job, range(count), connection := begin())
    extra = add_many(job, keys := ["new", 0])
    assert add_many(job, keys) == extra
    connection.commit()
    assert waiting(job).keys() == {*own, *extra}
    assert len(waiting(job)) == count + 2


@pytest.mark.parametrize(("level", "other_level"), [*product(LEVELS, LEVELS)])
def test_a_large_transaction_holds_few_locks_and_its_keys_are_found(job, begin, url, level, other_level):
    connection = begin(level)
    ids = [add(job, key, connection) for key in range(100)]
    query = f"SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = {connection.info.backend_pid}"
    assert sql(url, query)[0][0] < 40
    connection.commit()
    assert add_many(job, range(100), begin(other_level)) == ids


def test_a_transaction_that_commits_soon_shares_its_job(job, begin, url):
    first, second = begin(), begin()
    id = add(job, "key", first)
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(add, job, "key", second)
        query = f"SELECT FROM pg_stat_activity WHERE pid = {second.info.backend_pid} AND wait_event = 'PgSleep'"
        with psycopg.connect(url, autocommit=True) as observer:
            while not (observer.execute(query).rowcount or result.done()):
                pass
        first.commit()
        [(pauses,)] = result.result(TIMEOUT) and second.execute("SELECT current_setting('tenure.pauses')::int")
    assert pauses > 0
    assert result.result() == id or pauses == 25  # This process may be too slow to commit in time.


def test_a_transaction_waits_for_others_only_once(job, begin):
    first, second = begin(), begin()
    add_many(job, range(20), first)
    for key in range(20):
        add(job, key, second)
    assert second.execute("SELECT current_setting('tenure.pauses')").fetchone() == ("25",)


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("has_company", [False, True])
def test_a_request_can_cancel_its_duplicate_and_replace_it(job, begin, level, has_company):
    id = add(job, "key")
    if has_company:
        assert add(job, "key", begin(level)) == id
    connection = begin(level)
    assert add(job, "key", connection) == id
    assert job.cancel_sync(id)
    replacement = add(job, "key", connection)
    connection.commit()
    assert waiting(job) == {replacement: "key"}


@pytest.mark.parametrize("level", LEVELS)
async def test_an_old_snapshot_is_not_given_a_job_that_has_run(job, begin, level):
    id, connection = add(job, "key"), begin(level)
    async with job.app.open():
        await until(lambda: job.ran)
    second = add(job, "key", connection)
    connection.commit()
    assert second != id
    assert waiting(job) == {second: "key"}


@pytest.mark.parametrize("lock", [None, "account"])
async def test_a_job_waits_only_for_the_transactions_that_had_it_when_it_was_overdue(job, begin, url, lock):
    locked = job.options(lock=lock) if lock else job
    id, early, late = add(locked, "key"), begin(), begin()
    assert add(locked, "key", early) == id
    async with job.app.open():
        await until(lambda: not sql(url, "SELECT id FROM tenure_jobs WHERE unique_key IS NOT NULL"))
        assert (await trio.to_thread.run_sync(add, locked, "key", early), job.ran) == (id, [])
        assert await trio.to_thread.run_sync(add, locked, "key", late) != id
        early.commit()
        await until(lambda: job.ran == ["key"])
        late.commit()
        await until(lambda: job.ran == ["key", "key"])


async def test_a_job_that_no_worker_would_start_keeps_its_key(job, begin):
    job.pause_sync()
    id = add(job, "key")
    assert add(job, "key", begin()) == id
    async with job.app.open():
        await trio.sleep(2)
        assert await job.options(unique="key").enqueue("again") == id
    assert stored(job)[-1] == "key"
