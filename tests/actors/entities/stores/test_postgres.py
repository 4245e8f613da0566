"""PostgreSQL: restarts, network faults, locks, TLS and authentication.

Trio's clock is frozen, so a client times out only when a test advances it.
"""

from __future__ import annotations

import socket
import subprocess
import sys
import time
import traceback
from contextlib import closing, contextmanager, suppress
from functools import partial

import psycopg
import pytest
import trio
from actors.entities._stores._postgres._pool import MAX_CONNECTIONS

from actors import InvalidSetting
from actors.entities._stores._open import open_entity_store
from leases import (
    CertificateRefused,
    LoginRefused,
    NewerFormat,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    StoreFull,
    StoreUnavailable,
)
from tests._postgres import PostgresServer, sql
from tests.actors.entities.stores._data import ALICE, assert_holds_sample, batch, message, put, read, sample, write
from tests.leases._certificates import Certificates
from tests.leases._proxy import open_proxy

pytestmark = pytest.mark.usefixtures("mock_clock")

LARGE = b"tea" * 1000
both_commit_paths = pytest.mark.parametrize("value", [b"tea", LARGE], ids=["statement", "procedure"])
SYNC = b"S\0\0\0\4"


async def until(url, query):
    deadline = time.monotonic() + 60
    while not await trio.to_thread.run_sync(sql, url, query):
        assert time.monotonic() < deadline, query


async def until_blocked(url, count):
    waiting = "FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    await until(url, f"SELECT 1 {waiting} HAVING count(*) = {count}")


@contextmanager
def locked_states(url):
    with closing(psycopg.connect(url.partition("?")[0])) as connection:
        connection.execute("SELECT FROM tenure_entity_states FOR UPDATE")
        yield
        connection.rollback()


async def fails(error, match, function, *arguments):
    with pytest.raises(error, match=match) as caught:
        await function(*arguments)
    return "".join(traceback.format_exception(caught.value, limit=0))


async def connect(url):
    await write(url, batch())


async def test_commits_survive_restarts_and_crashes_even_if_the_server_default_is_asynchronous():
    defaults = {"synchronous_commit": "off", "wal_writer_delay": "10s", "default_transaction_isolation": "serializable"}
    with PostgresServer(**defaults) as server:
        async with open_entity_store(server.url(), 8) as store:
            epochs = await store.acquire(["Cart/0"])
            for end, value in (server.stop, b"first"), (server.kill, b"second"), (server.kill, LARGE):
                await store.commit(epochs, put(value))
                end()
                server.start()
                assert not await store.commit(epochs, put(value, ("Cart", b"other")))  # not an unknown outcome
                assert await read(store) == value
            server.stop()
            await fails(StoreUnavailable, "had no effect", store.commit, epochs, put(b"rejected"))
            server.start()
            assert await read(store) == LARGE


@both_commit_paths
async def test_a_lost_reply_is_unknown_for_a_write_and_retried_for_a_read(postgres, postgres_url, value):
    async with (
        open_proxy(postgres.endpoint) as proxy,
        open_entity_store(postgres_url.replace(postgres.endpoint, proxy.endpoint), 8) as store,
    ):
        epochs = await store.acquire(["Cart/0"])
        proxy.cut_answer(request=b"alice")
        await fails(OutcomeUnknown, "commit", store.commit, epochs, put(value))
        await store.acquire(["Cart/0"])
        cut = proxy.cut_answer(request=b"alice")
        assert await read(store) == value
        assert cut.done.is_set()


@both_commit_paths
@pytest.mark.parametrize("end", ["timeout", "cancel"])
async def test_acquire_waits_for_an_abandoned_commit_that_passed_the_fence(postgres_url, mock_clock, value, end):
    epochs = {"Cart/0": (await write(postgres_url, put(b"old")))["Cart/0"]}
    async with open_entity_store(postgres_url, 8) as store:
        async with trio.open_nursery() as takeover:
            with locked_states(postgres_url):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(fails, OutcomeUnknown, "no reply within 60 s", store.commit, epochs, put(value))
                    await until_blocked(postgres_url, 1)
                    mock_clock.jump(61) if end == "timeout" else nursery.cancel_scope.cancel()
                takeover.start_soon(store.acquire, ["Cart/0"])
                await until_blocked(postgres_url, 2)
        assert await read(store) == value


@both_commit_paths
async def test_a_lock_timeout_has_a_known_outcome(postgres_url, value):
    await write(postgres_url, put(b"old"))
    async with open_entity_store(postgres_url.replace("timeout=60", "timeout=100ms"), 8) as store:
        with locked_states(postgres_url):
            await fails(StoreUnavailable, "lock timeout", store.commit, {"Cart/0": 1}, put(value))
        assert await read(store) == b"old"


@pytest.mark.parametrize("operation", ["acquire", "commit"])
async def test_a_client_that_stops_before_its_sync_message_blocks_no_takeover(postgres, postgres_url, operation):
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
            epochs = await store.acquire(["Cart/0"])
            await store.commit(epochs, put(LARGE))
            stall = True
            if operation == "acquire":
                nursery.start_soon(store.acquire, ["Cart/0"])
                await until(postgres_url, "SELECT 1 FROM tenure_entity_partitions WHERE epoch = 2")
            else:
                nursery.start_soon(store.commit, epochs, put(LARGE * 2))
                await until(postgres_url, f"SELECT 1 FROM tenure_entity_states WHERE length(data) > {len(LARGE)}")
            assert (await write(postgres_url, put(b"successor")))["Cart/0"] > 1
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


async def test_message_that_commits_out_of_sequence_is_not_skipped(postgres_url):
    early, late = message(1), message(2)
    columns = "id, partition, kind, key, message_type, data, due, attempts, error"
    async with open_entity_store(postgres_url, 8) as store:
        epochs = await store.acquire(["Cart/0"])
        with psycopg.connect(postgres_url.partition("?")[0]) as slow_sender:
            row = [getattr(early, column) for column in columns.split(", ")]
            slow_sender.execute(f"INSERT INTO tenure_entity_messages ({columns}) VALUES (%s{', %s' * 8})", row)
            await store.commit(epochs, batch(added=[late]))
            assert (await store.due(["Cart/0"], 1, 10, ()))[0] == [late]
            await store.commit(epochs, batch(consumed=[late]))
        assert (await store.due(["Cart/0"], 1, 10, ()))[0] == [early]


async def test_several_hosts_and_unix_sockets(postgres, postgres_url):
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        await write(postgres_url.replace("@", f"@127.0.0.1:{refusing.getsockname()[1]},"), sample(8))
    await assert_holds_sample(
        postgres_url.replace(postgres.endpoint, "") + f"&host={postgres.place}&port={postgres.port}"
    )


async def test_tls(postgres_url):
    ours, theirs = Certificates(), Certificates()
    await fails(CertificateRefused, "does not support SSL", connect, f"{postgres_url}&sslmode=require")
    with PostgresServer(tls=ours) as server:
        url = server.url().replace("127.0.0.1", "localhost")
        async with open_entity_store(f"{url}?sslmode=verify-full&sslrootcert={ours.ca}", 8) as store:
            await store.commit(await store.acquire(["Cart/0"]), put(LARGE * 3000))
            assert await read(store) == LARGE * 3000
            query = "SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'tenure'"
            assert sql(server.url(), query) == [(True,)]
        await fails(CertificateRefused, "verify failed", connect, f"{url}?ca={theirs.ca}")
        await fails(CertificateRefused, "does not match host name", connect, f"{server.url()}?ca={ours.ca}")
        sql(server.url(), "CREATE USER certified SUPERUSER")
        url, pair = url.replace("tenure@", "certified@") + f"?ca={ours.ca}", ours.client("certified")
        await fails(CertificateRefused, "client certificate", connect, url)
        await connect(f"{url}&cert={pair.cert}&key={pair.key}")


async def test_passwords_and_minimal_privileges(postgres_url, tmp_path, monkeypatch):
    sql(postgres_url, "CREATE USER shop PASSWORD 'p@ss w/rd'")
    url = postgres_url.replace("tenure@", "shop@")
    inline = url.replace("@", ":p%40ss%20w%2Frd@")
    assert "hunter2" not in await fails(LoginRefused, "'shop'", connect, url.replace("@", ":hunter2@"))
    await fails(LoginRefused, "unreadable", connect, f"{url}&password-file={tmp_path}/password")
    await connect(postgres_url)
    await fails(PermissionRefused, "tenure_entity_meta", connect, inline)
    sql(postgres_url, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO shop")
    await write(inline, sample(8))
    (tmp_path / "password").write_text("p@ss w/rd\n")
    await assert_holds_sample(f"{url}&password-file={tmp_path}/password")
    monkeypatch.setenv("SHOP_PASSWORD", "p@ss w/rd")
    await assert_holds_sample(f"{url}&password-env=SHOP_PASSWORD")


async def test_schemas_separate_stores(postgres_url):
    await write(postgres_url, put(b"public"), 4)
    url = f"{postgres_url}&options=-csearch_path=shop"
    await fails(NotAStore, "search_path", connect, url)
    sql(postgres_url, "CREATE SCHEMA shop")
    await write(url, sample(8))
    assert sql(postgres_url, "SELECT data FROM public.tenure_entity_states") == [(b"public",)]


async def test_unusable_databases(postgres, postgres_url):
    await fails(NotAStore, "CREATE DATABASE", connect, postgres.url("missing"))
    await fails(NotAStore, "UTF8", connect, postgres.create_database("TEMPLATE template0 ENCODING LATIN1"))
    await fails(StoreUnavailable, "read-only", connect, f"{postgres_url}&options=-cdefault_transaction_read_only=on")
    await connect(postgres_url)
    for change, error in ("seed = 1", InvalidSetting), ("format = 2", NewerFormat):
        sql(postgres_url, f"UPDATE tenure_entity_meta SET {change}")
        await fails(error, "Nothing was", connect, postgres_url)


async def test_reconnecting_to_another_store_is_refused(postgres_url):
    async with open_entity_store(postgres_url, 8) as store:
        epochs = await store.acquire(["Cart/0"])
        sql(postgres_url, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        await fails(NotAStore, "does not exist", read, store)
        await connect(postgres_url)
        await fails(NotAStore, "replaced", store.commit, epochs, put(b"tea"))


async def test_a_server_error_rolls_back_the_whole_batch(postgres_url):
    async with open_entity_store(postgres_url, 8) as store:
        sql(
            postgres_url,
            """CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
            CREATE TRIGGER fail BEFORE INSERT ON tenure_entity_messages EXECUTE FUNCTION fail()""",
        )
        await fails(StoreFull, "free disk space", store.commit, await store.acquire(["Cart/0"]), sample(8))
        assert await read(store) is None


def test_a_missing_extra_is_explained(postgres):
    program = "import sys; sys.modules['psycopg'] = None; from actors.cli import main; sys.exit(main())"
    done = subprocess.run([sys.executable, "-c", program, "entities", "list", postgres.url()], capture_output=True)
    assert done.returncode == 2
    assert b"pip install 'psycopg[binary]'" in done.stderr
