"""Views of a store without a connection, which keep one watch open and need no timers."""

import sqlite3
import threading
from contextlib import asynccontextmanager, closing

import pytest
import trio

from leases import HubSettings, MemoryStore, Resynced, SqliteStore, WatchHub
from lifecycle._util._background import running


@asynccontextmanager
async def viewing(store, **settings):
    hub = WatchHub(store, settings=HubSettings(**settings))
    async with running(hub.run), hub.view("p/") as view:
        yield hub, view


async def test_idle_view_stays_fresh_and_is_audited_after_its_next_change(autojump_clock) -> None:
    async with MemoryStore() as store, viewing(store) as (hub, view):
        await trio.sleep(10_000)
        assert view.synced
        assert (hub.snapshot().counts.opens, hub.snapshot().counts.audits) == (1, 0)
        await store.put("p/a", b"", lease=0)
        await trio.sleep(10_000)
        assert view.synced
        assert set(view.items) == {"p/a"}
        assert (hub.snapshot().counts.opens, hub.snapshot().counts.audits) == (2, 1)


async def test_view_of_sqlite_is_stale_only_while_the_disk_hangs(tmp_path) -> None:
    resume = threading.Event()
    async with SqliteStore(f"sqlite:{tmp_path}/db") as store, viewing(store, quiet=0.1) as (hub, view):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.run_sql_, "hang", lambda _: resume.wait(30))
            await trio.sleep(0.2)
            was_synced = view.synced
            resume.set()
        assert not was_synced
        with trio.fail_after(30):
            while not view.synced:  # noqa: ASYNC110
                await trio.sleep(0.01)
        assert hub.snapshot().counts.opens == 1


@pytest.mark.parametrize("writes", [0, 1, 5])
async def test_view_follows_a_file_that_is_overwritten_with_another_store(tmp_path, writes) -> None:
    async with SqliteStore(f"sqlite:{tmp_path}/other") as other:
        for number in range(writes):
            await other.put(f"q/{number}", b"", lease=0)
    async with SqliteStore(f"sqlite:{tmp_path}/db") as store:
        await store.put("p/old", b"", lease=0)
        async with viewing(store) as (_, view):
            await trio.sleep(0.05)
            with closing(sqlite3.connect(tmp_path / "other")) as old, closing(sqlite3.connect(tmp_path / "db")) as new:
                old.backup(new)
            with trio.fail_after(30):
                event = await anext(view)
            assert isinstance(event, Resynced)
            assert event.anew
            assert not view.items
