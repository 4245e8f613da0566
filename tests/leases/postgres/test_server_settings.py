"""Settings that an administrator can make for a server, a database or a role, and a server that rejects NOTIFY."""

import json
from contextlib import closing, suppress
from pathlib import Path

import psycopg
import pytest
import trio

from actors.cli import main
from actors.entities._stores._open import open_entity_store
from leases import List, Put, open_payloads, open_store
from leases.postgres import _session
from tests._postgres import PostgresServer, sql, until
from tests.actors.entities.stores import _data as entities

from ._helpers import put, receive

pytestmark = pytest.mark.system

FORMATS = Path(__file__).parents[2] / "formats"
HAS_ICU = "SELECT 1 FROM pg_collation WHERE collprovider = 'i' AND current_setting('server_version_num')::int >= 150000"

TEXT = "ü\\'\"%, NULL"
BYTES = b"\0\xff\\x'"

SETTINGS = {
    "strings": """standard_conforming_strings=off backslash_quote=off escape_string_warning=on array_nulls=off
        transform_null_equals=on quote_all_identifiers=on""",
    "output": """bytea_output=escape DateStyle=German IntervalStyle=iso_8601 TimeZone=Asia/Kathmandu
        extra_float_digits=-15 client_encoding=LATIN1 xmlbinary=hex client_min_messages=debug1""",
    "transactions": """default_transaction_isolation=serializable default_transaction_deferrable=on
        synchronous_commit=off row_security=off session_replication_role=replica client_min_messages=error""",
    "timeouts": "statement_timeout=50s lock_timeout=1 idle_in_transaction_session_timeout=50s deadlock_timeout=1",
    "errors": "plpgsql.extra_errors=all plpgsql.variable_conflict=use_column plpgsql.print_strict_params=on",
    "warnings": "plpgsql.extra_warnings=all plpgsql.variable_conflict=use_variable check_function_bodies=off",
    "planner": """enable_indexscan=off enable_nestloop=off enable_hashagg=off enable_tidscan=off work_mem=64
        plan_cache_mode=force_custom_plan join_collapse_limit=1 parallel_setup_cost=0 parallel_tuple_cost=0
        min_parallel_table_scan_size=0 cursor_tuple_fraction=0 constraint_exclusion=on""",
}
DATABASES = {
    "ascii": "TEMPLATE template0 ENCODING SQL_ASCII",
    "icu": "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'tr-u-ka-shifted'",
}


def database_of(url):
    return url.partition("?")[0].rpartition("/")[2]


def configure(url, settings):
    for name, value in (setting.split("=") for setting in settings.split()):
        sql(url, f"ALTER DATABASE {database_of(url)} SET {name} = '{value}'")


async def use_keys(url):
    """Call every routine of the coordination store, and return its uid."""
    async with open_store(url) as store, open_payloads(store) as payloads:
        lease, start = (await store.grant(600)).id, (await store.status()).revision
        keys = [f"k/{name}" for name in ("I", "a", "a-b", "ab", "i", TEXT)]
        async with store.watch("k/", after=start) as stream:
            result = await store.commit([], [*(Put(key, BYTES, lease=lease) for key in keys), List("k/")])
            assert [(item.key, item.value) for item in result.answers[-1].items] == [(key, BYTES) for key in keys]
            assert await store.delete_prefix("k/a") == 3
            assert [item.key for item in (await store.range("k/", limit=9, revision=result.revision)).items] == keys
            assert await store.keep_alive([lease]) == {lease: 600}
            assert 500 < (await store.time_to_live(lease, keys=True)).remaining <= 600
            await payloads.put(lease, {TEXT: (BYTES,), "other": (b"",)})
            assert await payloads.delete(lease, ["other"]) == 1
            assert await payloads.names(lease) == [TEXT]
            assert await payloads.get(lease, [TEXT, "other"]) == {TEXT: (BYTES,)}
            await store.revoke(lease)
            assert len(await receive(stream, 12)) == 12
        await store.compact(await put(store, "last"))
        return store.uid


async def use_entities(url, tmp_path, capsys):
    """Call every routine of the entity store, and every command."""

    async def tenure(*arguments):
        capsys.readouterr()
        assert await trio.to_thread.run_sync(main, ["entities", arguments[0], url, *arguments[1:]]) == 0
        return capsys.readouterr().out

    await entities.write(url, entities.sample_2(8))
    await tenure("export", str(tmp_path / "export"))
    await tenure("import", str(tmp_path / "export"), "--replace")
    await entities.assert_holds_sample(url, sample=entities.sample_2)
    assert "alice" in await tenure("list")
    assert json.loads(await tenure("show", "Cart", "alice", "--json"))["state"] == {"items": ["tea"]}
    await tenure("redrive")
    await tenure("delete", "Cart", "bob")
    async with open_entity_store(url, 8) as store:
        epochs = await entities.acquire(store, ["Cart/0", TEXT])
        first, second = (entities.message(n, partition=TEXT, due=0.1 + 0.2, error=TEXT) for n in (20, 21))
        assert not await store.commit(epochs, entities.batch(added=[first, second]))
        assert not await store.commit(epochs, entities.batch(updated=[second], consumed=[first], is_recorded=True))
        assert (await store.due([TEXT], 1, 9, ()))[0] == [second]
        assert not await store.commit({"Cart/0": epochs["Cart/0"]}, entities.put(BYTES))
        assert await entities.read(store) == BYTES
        assert await store.commit({TEXT: 2}, entities.batch()) == [TEXT]
        assert await store.purge_replies(9) == 0
        return store.uid


@pytest.mark.parametrize("name", [*SETTINGS, *DATABASES])
@pytest.mark.parametrize("pooled", [False, True], ids=["direct", "pooled"])
async def test_both_stores_work_whatever_the_settings(postgres, tmp_path, capsys, caplog, name, pooled):
    if name == "icu" and not sql(postgres.url(), HAS_ICU):
        pytest.skip("needs PostgreSQL 15 or newer with ICU")
    url = postgres.create_database(DATABASES.get(name, ""))
    configure(url, SETTINGS.get(name, ""))
    with postgres.pooler(default_pool_size=3) as pooler:
        url = url.replace(postgres.endpoint, pooler) if pooled else url
        uids = await use_keys(f"{url}?timeout=60"), await use_entities(f"{url}?timeout=60", tmp_path, capsys)
    assert set(uids) == {url.replace("tenure@", "")}
    assert [record.getMessage() for record in caplog.records if record.levelname in ("WARNING", "ERROR")] == []
    sql(postgres.url(), f"DROP DATABASE {database_of(url)} WITH (FORCE)")


async def test_the_migration_script_runs_whatever_the_settings(postgres, postgres_url, tmp_path, capsys):
    sql(postgres_url, (FORMATS / "entities-1/postgres.sql").read_bytes())
    configure(postgres_url, f"{SETTINGS['strings']} {SETTINGS['errors']} {SETTINGS['output']}")
    assert main(["migrate", "--sql"]) == 0
    (postgres.place / "settings.sql").write_text(capsys.readouterr().out)
    postgres.run("psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", "settings.sql", postgres_url.partition("?")[0])
    await use_keys(postgres_url)
    await entities.assert_holds_sample(postgres_url)


async def test_a_reload_that_changes_string_literals_does_not_affect_open_connections(caplog):
    with PostgresServer() as server:
        async with open_store(f"{server.url()}?timeout=60") as store:
            await put(store, "key")
            sql(server.url(), "ALTER SYSTEM SET standard_conforming_strings = off")
            sql(server.url(), "SELECT pg_reload_conf()")
            await until(server.url(), "SELECT 1 WHERE current_setting('standard_conforming_strings') = 'off'")
            assert await store.delete_prefix("k") == 1
    assert caplog.records == []


async def test_a_server_without_md5_works(postgres_url, tmp_path, capsys):
    for argument in "text", "bytea":  # In FIPS mode, they raise an error.
        sql(postgres_url, f"ALTER FUNCTION pg_catalog.md5({argument}) RENAME TO unavailable")
    await use_keys(postgres_url)
    await use_entities(postgres_url, tmp_path, capsys)


async def test_a_listener_outlasts_the_idle_session_timeout(postgres_url, no_checks):
    if not sql(postgres_url, "SELECT 1 FROM pg_settings WHERE name = 'idle_session_timeout'"):
        pytest.skip("needs PostgreSQL 14 or newer")
    sessions = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tenure'"
    async with (
        open_store(f"{postgres_url}&options=-cidle_session_timeout=2s") as store,
        store.watch("", after=(await store.status()).revision) as stream,
    ):
        listening = f"SELECT pid {sessions} AND query LIKE '%LISTEN tenure'"
        await until(postgres_url, f"{listening} AND state_change < now() - interval '2.5 s'")
        await until(postgres_url, f"SELECT 1 {sessions} HAVING count(*) = 1")
        await put(store, "key")
        await receive(stream, 1)


async def assert_works_without_hints(url):
    async with (
        open_store(url) as store,
        open_store(f"{url}&application_name=other") as other,
        other.watch("", after=(await store.status()).revision) as stream,
    ):
        revoked, expiring = await store.grant(600), await store.grant(600)
        await store.put("revoked", b"", lease=revoked.id)
        await store.put("expiring", b"", lease=expiring.id)
        await store.revoke(revoked.id)
        sql(url, "UPDATE tenure_leases SET deadline = 0")
        assert [change.key for change in await receive(stream, 4)] == ["revoked", "expiring"] * 2


@pytest.mark.parametrize("pause", [0, 600])
@pytest.mark.parametrize("error", ["program_limit_exceeded", "insufficient_privilege"])
async def test_a_rejected_notification_fails_no_write(postgres_url, frequent_checks, monkeypatch, caplog, error, pause):
    monkeypatch.setattr(_session, "HINT_PAUSE", pause)
    sql(
        postgres_url,
        f"""CREATE SEQUENCE attempts; CREATE FUNCTION public.pg_notify(text, text) RETURNS void LANGUAGE plpgsql
        AS $$ BEGIN PERFORM nextval('attempts'); RAISE {error}; END $$""",
    )
    await assert_works_without_hints(f"{postgres_url}&options=-csearch_path=public,pg_catalog")
    assert "Cannot send NOTIFY" in caplog.text
    assert not pause or sql(postgres_url, "SELECT last_value <= 2 FROM attempts") == [(True,)]  # one for each store


@pytest.mark.parametrize("usage", [0.6, 1.0])
async def test_a_notification_queue_that_fills_up_fails_no_write(postgres, frequent_checks, caplog, usage):
    if not sql(postgres.url(), "SELECT 1 FROM pg_settings WHERE name = 'max_notify_queue_pages'"):
        pytest.skip("needs PostgreSQL 17 or newer, because the queue of older ones holds 8 GB")
    with (
        PostgresServer(max_notify_queue_pages=64) as server,
        closing(psycopg.connect(server.url(), autocommit=True)) as stuck,
    ):
        stuck.execute("LISTEN stuck")
        stuck.execute("BEGIN")
        with psycopg.connect(server.url(), autocommit=True) as sender, suppress(psycopg.errors.ProgramLimitExceeded):
            while usage == 1 or sender.execute("SELECT pg_notification_queue_usage()").fetchone()[0] < usage:
                sender.execute("SELECT pg_notify('stuck', repeat('x', 7000))")
        await trio.sleep(5 if usage < 1 else 0)  # The server warns of a queue that is half full every five seconds.
        await assert_works_without_hints(f"{server.url()}?timeout=60")
    assert ("Cannot send NOTIFY" in caplog.text) == (usage == 1)
