"""The server's `transaction_timeout` does not end a write, on a direct connection or behind a pooler."""

import threading
from contextlib import contextmanager

import psycopg
import pytest
import trio

from actors.app import App
from actors.cli import main
from actors.entities._stores._open import open_entity_store
from leases import NO_LEASE, open_store
from tests._postgres import sql
from tests.actors.entities.stores import _data as entities

from .test_server_settings import configure

pytestmark = pytest.mark.system

TIMEOUT = 1.0


@pytest.fixture(params=["direct", "pooled"])
def url(request, postgres, postgres_url):
    if not sql(postgres_url, "SELECT 1 FROM pg_settings WHERE name = 'transaction_timeout'"):
        pytest.skip("needs PostgreSQL 17 or newer")
    configure(postgres_url, f"transaction_timeout={TIMEOUT}s synchronous_commit=off")
    if request.param == "direct":
        yield postgres_url
        return
    with postgres.pooler(default_pool_size=3) as pooler:
        pooled = postgres_url.replace(postgres.endpoint, pooler)
        yield pooled
        assert sql(pooled, "SHOW transaction_timeout") == [("1s",)]  # The pooler's other clients keep it.


@pytest.fixture
def locked(postgres_url):
    """Return a context manager that keeps writers out of a table for longer than the timeout."""

    @contextmanager
    def locked(table):
        with psycopg.connect(postgres_url.partition("?")[0], options="-ctransaction_timeout=0") as other:
            other.execute(f"LOCK TABLE {table} IN EXCLUSIVE MODE")
            timer = threading.Timer(1.5 * TIMEOUT, other.commit)
            timer.start()
            try:
                yield
            finally:
                timer.join()

    return locked


async def test_a_write_of_a_key_outlasts_it(url, locked):
    async with open_store(url) as store:
        with locked("tenure_log"):
            await store.put("a", b"1", lease=NO_LEASE)
        assert (await store.get("a")).value == b"1"


async def test_a_commit_of_an_entity_outlasts_it(url, locked):
    async with open_entity_store(url, 8) as store:
        epochs = await entities.acquire(store, ["Cart/0"])
        with locked("tenure_entity_states"):
            assert not await store.commit(epochs, entities.put(b"tea"))
        assert await entities.read(store) == b"tea"


async def test_enqueueing_outlasts_it(url, locked):
    app = App("shop", store=url)

    @app.job
    def mail(user: int) -> None: ...

    later = mail.options(delay=3600)
    await trio.to_thread.run_sync(later.enqueue_sync, 1)
    with locked("tenure_jobs"):
        await trio.to_thread.run_sync(later.enqueue_sync, 2)
    async with app.open():
        with locked("tenure_jobs"):
            await later.enqueue(3)
        assert len(await mail.list()) == 3


async def test_the_repair_of_an_index_outlasts_it(url, locked):
    async with open_store(url):
        sql(url, "DROP INDEX tenure_log_by_revision")
    with locked("tenure_log"):
        async with open_store(url):
            assert sql(url, "SELECT 1 FROM pg_indexes WHERE indexname = 'tenure_log_by_revision'")


async def test_a_command_outlasts_it(url, locked):
    await entities.write(url, entities.sample_2(8))
    with locked("tenure_entity_states"):
        assert await trio.to_thread.run_sync(main, ["entities", "delete", url, "Cart", "bob"]) == 0
    assert not sql(url, "SELECT 1 FROM tenure_entity_states WHERE kind = 'Cart' AND position('bob' IN key) > 0")
