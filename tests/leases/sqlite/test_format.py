"""A file in format 1 must open whole in every later release. Never regenerate the fixture."""

import shutil
from pathlib import Path

import pytest
import trio

from actors.mq import open_channels
from leases import KeyValue, Removed, open_payloads, open_store

from ._helpers import restore_from_dump, sql

FIXTURE = Path(__file__).parents[2] / "formats" / "sqlite-1" / "state.db"


@pytest.fixture(autouse=True, params=["copy", "iterdump", "shell"])
def _restore_fixture(path, request):
    """Also go through a SQL dump, which omits the application ID and the journal mode."""
    if request.param == "copy":
        shutil.copy(FIXTURE, path)
    else:
        restore_from_dump(request.param, shutil.copy(FIXTURE, path.with_name("source.db")), path)


async def test_keys_history_leases_and_payloads(url):
    async with open_store(url) as store, open_payloads(store) as payloads:
        assert await store.get("app/é") == KeyValue("app/é", b"two\0\xff", 2, 3, 2, 7)
        assert await store.get("app/é", revision=2) == KeyValue("app/é", b"one", 2, 2, 1)
        async with store.watch("app/", after=4) as stream:
            assert (await stream.receive()).changes == (Removed("app/deleted", 5),)
        lease = await store.time_to_live(7, keys=True)
        assert (lease.ttl, lease.keys) == (3600, ("app/é",))
        assert 3000 < lease.remaining <= 3600
        assert await payloads.get(7, ["parts"]) == {"parts": (b"a", b"", b"bc")}


async def test_channel_is_usable_at_another_path(url):
    async with open_channels(url) as kv, kv.producer("jobs") as producer, kv.consumer("jobs") as consumer:
        with trio.fail_after(30):
            assert [bytes((await consumer.get()).payload) for _ in range(2)] == [b"inline", b"payload" * 1000]
            await producer.put(b"new")
            assert (await consumer.get()).payload == b"new"


async def test_schema_changes_require_a_new_format(path):
    new = path.with_name("new.db")
    async with open_store(f"sqlite:{new}"), open_store(f"sqlite:{path}"):
        for query in (
            "SELECT sql FROM sqlite_master ORDER BY name",
            "SELECT format FROM meta",
            "SELECT * FROM pragma_application_id, pragma_journal_mode, pragma_user_version, pragma_auto_vacuum",
        ):
            assert sql(new, query) == sql(path, query)
