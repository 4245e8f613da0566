"""Watches receive commits from other connections, both with inotify and with polling."""

import sys

import pytest
import trio

from leases import NO_LEASE, open_store
from leases.sqlite import _database, _pacing, _worker


async def receive(stream, count):
    changes = []
    with trio.fail_after(30):
        while len(changes) < count:
            changes += (await stream.receive()).changes
    return [change.key for change in changes]


async def put_with_pauses(store, keys, pauses):
    for number, key in enumerate(keys):
        await trio.sleep(pauses[number % len(pauses)])
        await store.put(key, b"", lease=NO_LEASE)


@pytest.fixture(params=["signal only", "polling only"])
def wakeups(request, monkeypatch):
    def refuse(_path):
        raise OSError(24, "Too many open files")

    if request.param == "polling only":
        monkeypatch.setattr(_database, "CommitListener", refuse)
    elif sys.platform == "linux":
        listen = _database.CommitListener.wait
        monkeypatch.setattr(_database.CommitListener, "wait", lambda listener, _timeout: listen(listener, 3600))
    else:
        pytest.skip("needs inotify")


@pytest.mark.parametrize("pauses", [[0.06], [0], [0, 0, 0.001, 0.005, 0, 0.025]], ids=["idle", "busy", "bursts"])
@pytest.mark.parametrize("is_own", [False, True], ids=["other connection", "own"])
async def test_a_watch_receives_every_commit_including_the_last(url, wakeups, pauses, is_own):
    keys = [f"jobs/{number:02}" for number in range(3 if min(pauses) else 40)]
    async with open_store(url) as store, open_store(url) as other:
        start = (await store.status()).revision
        async with store.watch("jobs/", after=start) as stream, trio.open_nursery() as nursery:
            nursery.start_soon(put_with_pauses, store if is_own else other, keys, pauses)
            assert await receive(stream, len(keys)) == keys


@pytest.mark.parametrize("is_own", [False, True], ids=["other connection", "own"])
async def test_a_commit_during_the_pause_after_an_unrelated_one_is_not_missed(url, wakeups, monkeypatch, is_own):
    monkeypatch.setattr(_pacing, "_PAUSE_PER_REVISION", 1)
    monkeypatch.setattr(_pacing, "_MAX_BUSY_PAUSE", 1)
    monkeypatch.setattr(_worker, "_QUIET_TIME", 0.1)
    async with open_store(url) as store, open_store(url) as other:
        start = (await store.status()).revision
        async with store.watch("jobs/", after=start) as stream, trio.open_nursery() as nursery:
            nursery.start_soon(put_with_pauses, store if is_own else other, ["a", "b", "jobs/1"], [0.1, 0.3, 0.06])
            assert await receive(stream, 1) == ["jobs/1"]


async def test_a_commit_during_the_pause_after_unrelated_ones_is_not_missed(url, wakeups):
    async with open_store(url) as store, open_store(url) as other:
        start = (await store.status()).revision
        async with store.watch("jobs/", after=start) as stream, trio.open_nursery() as nursery:
            nursery.start_soon(put_with_pauses, other, ["a", "b", "c", "d", "jobs/1"], [0.2, 0, 0, 0, 0])
            assert await receive(stream, 1) == ["jobs/1"]
