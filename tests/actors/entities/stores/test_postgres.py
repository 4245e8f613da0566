"""PostgreSQL: restarts, network faults, locks and poolers.

Trio's clock is frozen, so a client times out only when a test advances it.
"""

from contextlib import suppress
from functools import partial

import psycopg
import pytest
import trio
from msgspec.structs import replace
from trio.testing import wait_all_tasks_blocked

from actors.cli import main
from actors.entities._stores._open import open_entity_store
from leases import NewerFormat, NotAStore, OutcomeUnknown, StoreFull, StoreUnavailable
from leases._sql.postgres._pool import MAX_CONNECTIONS, REPLY_GRACE
from tests._postgres import PostgresServer, sql, until
from tests.actors.entities.stores._data import (
    ALICE,
    acquire,
    assert_holds_sample,
    batch,
    message,
    put,
    read,
    renew,
    sample,
    write,
)
from tests.actors.entities.stores._postgres import both_commit_paths, fails, locked, put_in_batch, until_blocked
from tests.leases._proxy import open_proxy

LARGE = b"tea" * 1000
WAITING_FOR_A_LOCK = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
SYNC = b"S\0\0\0\4"


@pytest.mark.system
async def test_commits_survive_restarts_and_crashes_even_if_the_server_default_is_asynchronous(mock_clock):
    with PostgresServer(synchronous_commit="off", wal_writer_delay="10s") as server:
        async with open_entity_store(server.url(), 8) as store:
            for end, writes in (server.stop, put(b"1")), (server.kill, put(b"2")), (server.kill, put_in_batch(b"3")):
                epochs = await acquire(store, ["Cart/0"])
                await store.commit(epochs, writes)
                end()
                server.start()
                assert await store.commit(epochs, put(b"late")) == ["Cart/0"]  # not an unknown outcome
                assert await read(store) == writes.states[ALICE].data
            server.stop()
            await fails(StoreUnavailable, "had no effect", store.commit, epochs, put(b"rejected"))
            server.start()
            assert await read(store) == b"3"


@both_commit_paths
async def test_a_lost_reply_is_unknown_for_a_write_and_retried_for_a_read(postgres, postgres_url, put, mock_clock):
    async with (
        open_proxy(postgres.endpoint) as proxy,
        open_entity_store(postgres_url.replace(postgres.endpoint, proxy.endpoint), 8) as store,
    ):
        epochs = await acquire(store, ["Cart/0"])
        proxy.cut_answer(request=b"alice")
        await fails(OutcomeUnknown, "commit", store.commit, epochs, put(b"tea"))
        await read(store)
        cut = proxy.cut_answer(request=b"alice")
        assert await read(store) == b"tea"
        assert cut.done.is_set()


@both_commit_paths
@pytest.mark.parametrize("end", ["timeout", "cancel"])
async def test_an_abandoned_commit_is_canceled_on_the_server(postgres_url, mock_clock, put, end):
    async def commit():
        with caller:
            await fails(OutcomeUnknown, "no reply within 60 s", store.commit, epochs, put(b"tea"))

    caller = trio.CancelScope()
    async with open_entity_store(postgres_url, 8) as store:
        epochs = await acquire(store, ["Cart/0"])
        await store.commit(epochs, put(b"old"))
        with locked(postgres_url):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(commit)
                await until_blocked(postgres_url, 1)
                if end == "cancel":
                    caller.cancel()
                    await wait_all_tasks_blocked()  # A cancelled call first waits a moment for its reply.
                mock_clock.jump(61 if end == "timeout" else 2 * REPLY_GRACE)
            assert caller.cancelled_caught == (end == "cancel")
            assert not sql(postgres_url, WAITING_FOR_A_LOCK)
            await acquire(store, ["Cart/0"])
        assert await read(store) == b"old"


async def test_the_next_call_finishes_a_slow_cancellation_before_it_connects(postgres, postgres_url, mock_clock):
    async with (
        open_proxy(postgres.endpoint) as proxy,
        open_entity_store(postgres_url.replace(postgres.endpoint, proxy.endpoint), 8) as store,
    ):
        epochs = await acquire(store, ["Cart/0"])
        await store.commit(epochs, put(b"old"))
        with locked(postgres_url):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(store.commit, epochs, put(b"tea"))
                await until_blocked(postgres_url, 1)
                proxy.blackhole()
                mock_clock.autojump_threshold, started = 0, trio.current_time()
                nursery.cancel_scope.cancel()
            mock_clock.autojump_threshold = float("inf")
            assert trio.current_time() - started < 1
            proxy.heal()
            await read(store)
            await acquire(store, ["Cart/0"])
        assert await read(store) == b"old"


@both_commit_paths
async def test_a_move_waits_for_a_commit_that_passed_the_fence(postgres_url, put, mock_clock):
    async with open_entity_store(f"{postgres_url}&timeout=100ms", 8) as successor:
        async with open_entity_store(postgres_url, 8) as store, trio.open_nursery() as nursery:
            epochs = await acquire(store, ["Cart/0"])
            await store.commit(epochs, put(b"old"))
            with locked(postgres_url):
                nursery.start_soon(store.commit, epochs, put(b"tea"))
                await until_blocked(postgres_url, 1)
                await fails(StoreUnavailable, "lock timeout", acquire, successor, ["Cart/0"])
        assert await read(successor) == b"tea"


@both_commit_paths
async def test_a_lock_timeout_has_a_known_outcome(postgres_url, put, mock_clock):
    async with open_entity_store(f"{postgres_url}&timeout=100ms", 8) as store:
        epochs = await acquire(store, ["Cart/0"])
        await store.commit(epochs, put(b"old"))
        with locked(postgres_url):
            await fails(StoreUnavailable, "lock timeout", store.commit, epochs, put(b"tea"))
        assert await read(store) == b"old"


@both_commit_paths
@pytest.mark.parametrize("options", ["", "-cdefault_transaction_isolation=serializable"])
async def test_a_late_attempt_that_waited_for_its_retry_applies_nothing(postgres_url, put, options, mock_clock):
    url = f"{postgres_url}&options={options}"
    async with open_entity_store(url, 8) as store:
        epochs = await acquire(store, ["Cart/0"])
        await store.commit(epochs, put(b"old"))
        late = put(b"late")

        async def commit(writes):
            assert await store.commit(epochs, writes) == []

        async with trio.open_nursery() as nursery:
            with locked(postgres_url):
                nursery.start_soon(commit, replace(put(b"retry"), number=late.number, is_recorded=True))
                await until_blocked(postgres_url, 1)
                nursery.start_soon(commit, late)
                await until_blocked(postgres_url, 2)
        assert await read(store) == b"retry"


async def test_an_epoch_of_another_server_run_is_stale(postgres_url, mock_clock):
    async with open_entity_store(postgres_url, 8) as store:
        epochs = await acquire(store, ["Cart/0"])
        sql(postgres_url, "UPDATE tenure_entity_partitions SET run = run - interval '1 microsecond'")
        for writes in put(b"tea"), put_in_batch(b"tea"), batch():
            assert await store.commit(epochs, writes) == ["Cart/0"]
        assert (await renew(store, moves={"Cart/0": (epochs["Cart/0"], "")})).partitions == {"Cart/0": (0, "host")}


async def test_a_renewal_waits_for_no_other_call_partition_or_host(postgres_url, mock_clock):
    async with open_entity_store(postgres_url, 8) as store, trio.open_nursery() as nursery:
        epochs = await acquire(store, ["Cart/0"])
        stamp, _ = (await renew(store, "busy")).hosts["busy"]
        busy = "SELECT FROM tenure_entity_hosts WHERE id = 'busy' FOR UPDATE"
        with locked(postgres_url, f"LOCK tenure_entity_partitions IN EXCLUSIVE MODE; {busy}"):
            for _ in range(2 * MAX_CONNECTIONS):
                nursery.start_soon(store.commit, epochs, put(b"tea"))
            await until_blocked(postgres_url, MAX_CONNECTIONS - 1)
            assert (await renew(store, evict={"busy": stamp})).hosts.keys() == {"host", "busy"}
            ours = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tenure'"
            assert sql(postgres_url, f"SELECT count(*) {ours}") == [(MAX_CONNECTIONS,)]


@pytest.mark.parametrize("operation", ["renew", "commit"])
async def test_a_client_that_stops_before_its_sync_message_blocks_no_takeover(
    postgres, postgres_url, operation, mock_clock
):
    stall = False

    async def forward(source, target):
        with suppress(trio.BrokenResourceError):
            async for data in source:
                await target.send_all(data.removesuffix(SYNC) if stall else data)

    async def relay(client):
        async with await trio.open_tcp_stream("127.0.0.1", postgres.port) as server, trio.open_nursery() as nursery:
            nursery.start_soon(forward, client, server)
            nursery.start_soon(forward, server, client)

    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, relay, 0, host="127.0.0.1"))
        url = postgres_url.replace(postgres.endpoint, f"127.0.0.1:{listener.socket.getsockname()[1]}")
        async with open_entity_store(url, 8) as store:
            epochs = await acquire(store, ["Cart/0"])
            await store.commit(epochs, put(LARGE))
            stall = True
            if operation == "renew":
                nursery.start_soon(partial(renew, store, moves={"Cart/0": (epochs["Cart/0"], "")}))
                await until(postgres_url, "SELECT 1 FROM tenure_entity_partitions WHERE owner = ''")
            else:
                nursery.start_soon(store.commit, epochs, put(LARGE * 2))
                await until(postgres_url, f"SELECT 1 FROM tenure_entity_states WHERE length(data) > {len(LARGE)}")
            assert (await write(postgres_url, put(b"successor")))["Cart/0"] > epochs["Cart/0"]
        nursery.cancel_scope.cancel()


async def test_calls_to_a_silent_server_time_out_and_then_recover(postgres, postgres_url, mock_clock):
    async with (
        open_proxy(postgres.endpoint) as proxy,
        open_entity_store(postgres_url.replace(postgres.endpoint, proxy.endpoint), 8) as store,
    ):
        proxy.blackhole()
        mock_clock.autojump_threshold = 0.01
        async with trio.open_nursery() as nursery:
            for _ in range(3 * MAX_CONNECTIONS):
                nursery.start_soon(fails, StoreUnavailable, "60 s|timed out", store.load, [ALICE], [])
        mock_clock.autojump_threshold = float("inf")
        proxy.heal()
        assert await read(store) is None


async def test_message_that_commits_out_of_sequence_is_not_skipped(postgres_url, mock_clock):
    early, late = message(1), message(2)
    columns = "id, partition, kind, key, message_type, data, due, attempts, error"
    async with open_entity_store(postgres_url, 8) as store:
        epochs = await acquire(store, ["Cart/0"])
        with psycopg.connect(postgres_url.partition("?")[0]) as slow_sender:
            row = [getattr(early, column) for column in columns.split(", ")]
            slow_sender.execute(f"INSERT INTO tenure_entity_messages ({columns}) VALUES (%s{', %s' * 8})", row)
            await store.commit(epochs, batch(added=[late]))
            assert (await store.due(["Cart/0"], 1, 10, ()))[0] == [late]
            await store.commit(epochs, batch(consumed=[late]))
        assert (await store.due(["Cart/0"], 1, 10, ()))[0] == [early]


async def test_reconnecting_to_another_store_is_refused(postgres_url, mock_clock):
    async with open_entity_store(postgres_url, 8) as store:
        epochs = await acquire(store, ["Cart/0"])
        sql(postgres_url, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        await fails(NotAStore, "does not exist", read, store)
        await write(postgres_url, batch())
        await fails(NotAStore, "replaced", store.commit, epochs, put(b"tea"))


@pytest.mark.parametrize(
    ("change", "error", "match"), [("id = 'other'", NotAStore, "replaced"), ("format = 3", NewerFormat, "3")]
)
async def test_a_renewal_notices_another_store_without_a_reconnect(postgres_url, change, error, match, mock_clock):
    async with open_entity_store(postgres_url, 8) as store:
        await renew(store)
        sql(postgres_url, f"UPDATE tenure_entity_meta SET {change}")
        await fails(error, match, renew, store, "late")
        assert sql(postgres_url, "SELECT id FROM tenure_entity_hosts") == [("host",)]


@pytest.mark.parametrize("mode", ["session", "transaction"])
async def test_pgbouncer_keeps_no_setting_or_statement(postgres, postgres_url, mode, mock_clock):
    database = postgres_url.partition("?")[0].rpartition("/")[2]
    for setting in (
        "default_transaction_isolation = serializable",
        "synchronous_commit = off",
        "statement_timeout = 9e4",
    ):
        sql(postgres_url, f"ALTER DATABASE {database} SET {setting}")
    # Without a reset, the next client gets whatever the last one left in the session.
    with postgres.pooler(mode, server_reset_query="", default_pool_size=1 if mode == "transaction" else 2) as endpoint:
        url = postgres_url.replace(postgres.endpoint, endpoint)
        state = """SELECT name FROM pg_settings WHERE source = 'session' AND name !~ 'application_name|^transaction_'
            UNION SELECT name FROM pg_prepared_statements"""
        await write(url, sample(8))
        await assert_holds_sample(url)
        await write(url, put(b"tea"))
        assert await trio.to_thread.run_sync(main, ["entities", "redrive", url]) == 0
        async with open_entity_store(url, 8) as store:
            assert (await store.purge_replies(1), await read(store)) == (0, b"tea")
        assert sql(url, state) == []


async def test_a_server_error_rolls_back_the_whole_batch(postgres_url, mock_clock):
    async with open_entity_store(postgres_url, 8) as store:
        sql(
            postgres_url,
            """CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
            CREATE TRIGGER fail BEFORE INSERT ON tenure_entity_messages EXECUTE FUNCTION fail()""",
        )
        await fails(StoreFull, "free disk space", store.commit, await acquire(store, ["Cart/0"]), sample(8))
        assert await read(store) is None
