"""An idle channel costs only its lease renewals."""

from unittest.mock import Mock

import trio

from actors.mq import open_channels
from actors.mq._consumer._work_sharing import WorkSharing
from leases import MemoryStore

from .._clients import consume, numbers

CALLS = ("keep_alive", "watch", "status", "get", "range", "count", "put", "commit", "transact")


async def test_idle_channel_only_renews_leases(autojump_clock, monkeypatch) -> None:
    async with (
        MemoryStore() as store,
        open_channels(store) as a,
        open_channels(store) as b,
        a.producer("jobs") as producer,
        a.consumer("jobs") as first,
        b.consumer("jobs"),
    ):
        await trio.sleep(1)
        for payload in numbers(4):
            await producer.put(payload)
        await consume(first, 4)
        await trio.sleep(60)
        calls = {name: Mock(wraps=getattr(store, name)) for name in CALLS}
        for name, call in calls.items():
            monkeypatch.setattr(store, name, call)
        await trio.sleep(700)
        assert [name for name, call in calls.items() if call.called] == ["keep_alive"]


async def test_idle_consumer_notices_the_backlog_of_a_stalled_peer(autojump_clock, monkeypatch) -> None:
    monkeypatch.setattr(WorkSharing, "run", staticmethod(trio.sleep_forever))
    async with (
        MemoryStore() as store,
        open_channels(store) as a,
        open_channels(store) as b,
        a.producer("jobs") as producer,
        a.consumer("jobs", stall_after=100) as idle,
        b.consumer("jobs"),
    ):
        received = []
        for payload in numbers(2):
            await trio.sleep(200)
            await producer.put(payload)
            start = trio.current_time()
            await consume(idle, 1, within=125)
            received.append(trio.current_time() - start)
        assert max(received) >= 100
