"""A job of a large batch costs the database about as much as one of a small batch, whatever its options are."""

from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import product

import psycopg
import pytest
import trio

from actors._jobs.table._open import open_job_store
from actors.app import App
from leases import open_store
from tests._postgres import index_entries_read
from tests._scale import scaled
from tests.actors.jobs.table._table import new

pytestmark = pytest.mark.system

SMALL, LARGE = 100, 1000
LATER = datetime.now(UTC) + timedelta(days=1)
TIMES = {"now": {}, "at": {"at": LATER}, "past": {"at": LATER - timedelta(days=2)}, "delay": {"delay": 3600}}
KEYS = {
    "no key": lambda number: {},
    "unique": lambda number: {"unique": str(number)},
    "repeated": lambda number: {"unique": str(number // 2)},
    "lock": lambda number: {"lock": "one"},
    "both": lambda number: {"unique": str(number), "lock": "one"},
    "some unique": lambda number: {"unique": str(number), "lock": "one"} if number % 2 else {"lock": "one"},
}
USUAL = [*product(list(KEYS)[1:], ["now", "at"]), ("both", "past"), ("lock", "delay")]
OPTIONS = scaled(USUAL, USUAL, soak=[*product(KEYS, TIMES)])


def enqueue(url, size, keys, time, connection=None):
    """Use an app of its own, so that the batch finds no jobs of an earlier one."""
    app = App(f"shop{size}", url)

    @app.job
    def remind(user: int) -> None: ...

    options = TIMES[time] | {"connection": connection}
    calls = [remind.options(**KEYS[keys](number), **options).prepare(0) for number in range(size)]
    try:
        assert len(app.enqueue_many_sync(calls)) == size
    finally:
        app.disconnect()


def assert_flat_on_postgres(url, insert):
    def entries_per_job(size):
        before = index_entries_read(url, "tenure_jobs")
        insert(size)
        return 3 + (index_entries_read(url, "tenure_jobs") - before) / size  # with the entries that it writes

    small, large = entries_per_job(SMALL), entries_per_job(LARGE)
    assert large <= 2 * small


@pytest.mark.parametrize(("keys", "time"), OPTIONS)
@pytest.mark.parametrize("is_in_transaction", [False, True])
def test_a_batch_on_postgres(postgres_url, is_in_transaction, keys, time):
    def insert(size):
        with psycopg.connect(postgres_url.partition("?")[0]) as connection:
            enqueue(postgres_url, size, keys, time, connection if is_in_transaction else None)

    assert_flat_on_postgres(postgres_url, insert)


@pytest.mark.parametrize("fields", [{"lock_key": "one"}, {"due": LATER.timestamp()}], ids=["lock", "at"])
@pytest.mark.parametrize("has_queue", [False, True])
def test_the_jobs_of_concurrent_callers_on_postgres(postgres_url, has_queue, fields):
    """A running app inserts them together, with another statement for a new queue. Its workers would add reads."""

    async def insert(size):
        async with open_store(postgres_url) as store:
            table = await open_job_store(store, f"shop{size}")
            if has_queue:
                await table.insert([new("first", capacity=10**12)])
            assert not await table.insert([new(f"{number}", capacity=10**12, **fields) for number in range(size)])

    assert_flat_on_postgres(postgres_url, partial(trio.run, insert))


@pytest.mark.parametrize(("keys", "time"), OPTIONS)
def test_a_batch_on_sqlite(tmp_path, sqlite_steps, keys, time):
    def steps_per_job(size):
        url = f"sqlite:{tmp_path}/{size}.db"
        enqueue(url, 1, "no key", "now")
        before = sqlite_steps()
        enqueue(url, size, keys, time)
        return (sqlite_steps() - before) / size

    small, large = steps_per_job(SMALL), steps_per_job(LARGE)
    assert 0 < large <= 2 * small
