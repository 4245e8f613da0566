"""A store in format 1 must open whole in every later release. Never regenerate the fixture, which is a `pg_dump`."""

from pathlib import Path

import pytest
import trio

from actors.cli import main
from actors.mq import open_channels
from leases import KeyValue, Removed, open_payloads, open_store
from tests._postgres import sql

FORMATS = Path(__file__).parents[2] / "formats"

DEFINITIONS = (
    "SELECT pg_get_functiondef(oid) FROM pg_proc WHERE starts_with(proname, 'tenure_') ORDER BY proname",
    "SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' ORDER BY indexname",
    """SELECT relname, relpersistence, attname, atttypid, attnotnull, attstorage FROM pg_class JOIN pg_attribute
    ON attrelid = oid WHERE starts_with(relname, 'tenure_') AND relkind = 'r' ORDER BY relname, attnum""",
    "SELECT format FROM tenure_store",
)


@pytest.fixture
def url(postgres_url):
    sql(postgres_url, (FORMATS / "postgres-1/store.sql").read_bytes())
    return postgres_url


async def test_keys_history_leases_and_payloads(url):
    async with open_store(url) as store, open_payloads(store) as payloads:
        item = await store.get("app/é")
        first = item.create_revision
        assert item == KeyValue("app/é", b"two\0\xff", first, first + 1, 2, 7)
        assert await store.get("app/é", revision=first) == KeyValue("app/é", b"one", first, first, 1)
        async with store.watch("app/", after=first + 2) as stream:
            assert (await stream.receive()).changes == (Removed("app/deleted", first + 3),)
        lease = await store.time_to_live(7, keys=True)
        assert (lease.ttl, lease.keys, lease.remaining > 3000) == (3600, ("app/é",), True)
        assert await payloads.get(7, ["parts"]) == {"parts": (b"a", b"", b"bc")}
        assert (await store.grant(60)).id != 7


async def test_copied_channel_is_recognized_and_usable(url, tmp_path, capsys):
    source = tmp_path / "state.db"
    source.write_bytes((FORMATS / "sqlite-1/state.db").read_bytes())
    assert await trio.to_thread.run_sync(main, ["channels", f"sqlite:{source}", "--copy-to", url]) == 0
    assert "already" in capsys.readouterr().out
    async with open_channels(url) as kv, kv.producer("jobs") as producer, kv.consumer("jobs") as consumer:
        with trio.fail_after(30):
            assert [bytes((await consumer.get()).payload) for _ in range(2)] == [b"inline", b"payload" * 1000]
            await producer.put(b"new")
            assert (await consumer.get()).payload == b"new"


async def test_schema_changes_require_a_new_format(url, postgres):
    new = postgres.create_database()
    async with open_store(new):
        for query in DEFINITIONS:
            assert sql(new, query) == sql(url, query) != []
