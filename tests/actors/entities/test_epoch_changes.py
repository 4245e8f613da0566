"""Work that began under one epoch of a partition must not take effect under another."""

from __future__ import annotations

import trio

from actors.entities._stores._memory import MemoryEntityClient
from leases import StoreUnavailable

from ._journal import Journal, Script, Write, read


async def test_outbox_message_read_before_a_takeover_is_not_applied_twice(autojump_clock, serve, monkeypatch):
    due, arrived, released = MemoryEntityClient.due, trio.Event(), trio.Event()

    async def delay_first_page(client, *args):
        messages, next_due = await due(client, *args)
        if messages and not arrived.is_set():
            arrived.set()
            await released.wait()
        return messages, next_due

    monkeypatch.setattr(MemoryEntityClient, "due", delay_first_page)
    async with serve(partitions=1) as old:
        await old.ref(Journal, "a").ask(Script(tell=(("b", "once"),)))
        await arrived.wait()
        async with serve(partitions=1) as new:
            await trio.sleep(2)
            assert await read(new, "b") == ["once"]
        assert await read(old, "b") == ["once"]  # This request makes it acquire the partition again.
        released.set()
        await trio.sleep(2)
        assert await read(old, "b") == ["once"]


async def test_turn_that_follows_a_failed_commit_is_not_committed(autojump_clock, serve, faults):
    """Its state contains the failed turn, which is going to run again."""
    async with serve() as entities:
        assert await read(entities, "a") == []
        faults.delay = 1
        faults.errors["commit"] = [StoreUnavailable("db", "commit", "connection refused")]
        faults.errors["acquire"] = [StoreUnavailable("db", "acquire", "connection refused")] * 10
        async with trio.open_nursery() as nursery:
            for line in "12":
                nursery.start_soon(entities.ref(Journal, "a").ask, Write(line))
                await trio.sleep(0.5)
        assert await read(entities, "a") == ["1", "2"]
