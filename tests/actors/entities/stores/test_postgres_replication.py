"""PostgreSQL with a standby: commits that it lacks, and failovers."""

from contextlib import nullcontext

import pytest
import trio
from msgspec.structs import replace

from actors.cli import main
from actors.entities._stores._open import open_entity_store
from leases import NotAStore, OutcomeUnknown, StoreUnavailable
from leases._sql.postgres._pool import MAX_CONNECTIONS
from tests._postgres import PostgresServer, sql, until
from tests.actors.entities.stores._data import acquire, batch, put, read, renew, sample, write
from tests.actors.entities.stores._postgres import connect, fails, locked, put_in_batch

pytestmark = pytest.mark.system

WAITING = "FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'SyncRep'"


@pytest.fixture(scope="module")
def server():
    """A server that lacks its synchronous standby."""
    with PostgresServer(synchronous_standby_names="*", synchronous_commit="local") as server:
        yield server


@pytest.fixture
def url(server):
    return f"{server.create_database()}?timeout=60"


def require_standby(url):
    """Make the commits of new connections wait."""
    database = url.partition("?")[0].rpartition("/")[2]
    sql(url, f"SET LOCAL synchronous_commit = local; ALTER DATABASE {database} SET synchronous_commit = on")


async def cancel_wait(url):
    await until(url, f"SELECT pg_cancel_backend(pid) {WAITING}")


@pytest.mark.parametrize(
    "options",
    ["", "-cclient_min_messages=error", "-csynchronous_commit=off", "-cdefault_transaction_isolation=serializable"],
)
async def test_a_canceled_wait_for_the_standby_is_an_unknown_outcome(url, mock_clock, options):
    epochs = await write(url, sample(8))
    require_standby(url)
    recorded, one = replace(put(b"tea"), is_recorded=True), {"Cart/0": epochs["Cart/0"]}
    async with open_entity_store(f"{url}&options={options}", 8) as store:
        repeated = store.commit, epochs, recorded
        for call in (
            repeated,
            repeated,
            (store.commit, one, put(b"a")),
            (store.commit, one, put_in_batch(b"b")),
            (renew, store),
        ):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(cancel_wait, url)
                await fails(OutcomeUnknown, "synchronous replication", *call)


async def test_a_command_reports_a_canceled_wait_for_the_standby(url, capsys):
    await write(url, sample(8))
    require_standby(url)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cancel_wait, url)
        assert (
            await trio.to_thread.run_sync(main, ["entities", "redrive", f"{url}&options=-cclient_min_messages=error"])
            != 0
        )
    assert "unknown" in capsys.readouterr().err


async def test_a_statement_timeout_does_not_limit_a_repeated_commit(url, mock_clock):
    epochs = await write(url, put(b"old"))
    async with open_entity_store(f"{url}&timeout=2&options=-cstatement_timeout=1000", 8) as store:
        with locked(url):
            await fails(StoreUnavailable, "lock timeout", store.commit, epochs, replace(put(b"tea"), is_recorded=True))


@pytest.mark.parametrize("is_pooled", [False, True], ids=["direct", "pgbouncer"])
async def test_abandoned_commits_leave_no_backends(server, url, mock_clock, is_pooled):
    epochs = {"Cart/0": (await write(url, batch()))["Cart/0"]}
    require_standby(url)
    with server.pooler() if is_pooled else nullcontext(server.endpoint) as endpoint:
        async with open_entity_store(url.replace(server.endpoint, endpoint), 8) as store:
            for _ in range(MAX_CONNECTIONS + 1):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(fails, OutcomeUnknown, "no reply", store.commit, epochs, put(b"tea"))
                    await until(url, f"SELECT 1 {WAITING}")
                    mock_clock.jump(61)
                assert sql(url, f"SELECT 1 {WAITING}") == []


async def test_a_warning_at_login_is_not_about_a_commit(postgres):
    url = postgres.create_database()
    sql(url, f"UPDATE pg_database SET datcollversion = 'old' WHERE datname = '{url.rpartition('/')[2]}'")
    await write(f"{url}?timeout=60", sample(8))
    assert "collation version" in (postgres.place / "log").read_text()


async def test_a_failover_behind_a_pooler(mock_clock):
    with PostgresServer() as primary, primary.pooler(server_login_retry=0) as endpoint:
        url = primary.url().replace(primary.endpoint, endpoint)
        async with open_entity_store(url, 8) as store:
            replicated = await acquire(store, ["Cart/0"])
            await store.commit(replicated, put(b"replicated"))
            standby = PostgresServer(primary=primary, port=primary.port)  # It is not started, so it falls behind.
            standby.port = primary.port
            lost = await acquire(store, ["Cart/0"])
            await store.commit(lost, put(b"lost"))
            primary.stop()
            with standby:
                await fails(StoreUnavailable, "the server is a standby .SQLSTATE", read, store)
                await fails(StoreUnavailable, "read-only", renew, store)
                await fails(StoreUnavailable, "standby", store.due, ["Cart/0"], 1, 1, ())
                await fails(NotAStore, "standby", connect, url)
                sql(standby.url(), "SELECT pg_promote()")
                for writes in put(b"derived"), put_in_batch(b"derived"), batch():
                    assert await store.commit(replicated, writes) == ["Cart/0"]
                assert (await acquire(store, ["Cart/0"]))["Cart/0"] > lost["Cart/0"]
                assert await read(store) == b"replicated"
