"""Work that began under one epoch of a partition must not take effect under another."""

import pytest
import trio

from actors.entities._stores._memory import MemoryEntityClient
from actors.node import NotDelivered
from leases import StoreFull
from lifecycle._util._struct import replace

from ._journal import Journal, Script, Write, in_order, read
from ._servers import TTL
from .conftest import fence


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
            await read(new, "b")  # This request moves the partition.
            await trio.sleep(2)
            assert await read(new, "b") == ["once"]
        assert await read(old, "b") == ["once"]
        released.set()
        await trio.sleep(2)
        assert await read(old, "b") == ["once"]


async def test_partition_stays_closed_until_the_store_issues_a_new_epoch(autojump_clock, serve, monkeypatch):
    async def skip_moves(client, renewal, renew=MemoryEntityClient.renew):
        await trio.sleep(0.1)
        return await renew(client, replace(renewal, moves={}))

    async with serve(partitions=1) as entities:
        ref = entities.ref(Journal, "a")
        await ref.ask(Write("x"))
        with monkeypatch.context() as patch:
            patch.setattr(MemoryEntityClient, "renew", skip_moves)
            fence(serve.store)
            await trio.sleep(2)  # A renewal finds the other epoch, and asks for the next.
            with pytest.raises(trio.TooSlowError):
                await ref.ask(Write("y"), timeout=3)
        assert await read(entities, "a") == ["x"]


async def test_no_turn_starts_a_ttl_after_the_last_renewal_was_sent(autojump_clock, serve, monkeypatch):
    """Others count from when the store has applied it, however late the reply arrives."""
    runs, sent, is_back = [], trio.Event(), trio.Event()

    class Counting(Journal):
        def write(self, msg):
            runs.append(msg.line)
            return super().write(msg)

    async def reply_late_and_then_hang(client, renewal, renew=MemoryEntityClient.renew):
        if sent.is_set():
            await is_back.wait()
        sent.set()
        owners = await renew(client, renewal)
        await trio.sleep(1.5)
        return owners

    async with serve(Counting, partitions=1) as entities, trio.open_nursery() as nursery:
        ref = entities.ref(Counting, "a")
        await ref.ask(Write("early"))
        nursery.start_soon(entities.ref(Counting, "busy").ask, Script(sleep=10))  # An idle host does not renew.
        monkeypatch.setattr(MemoryEntityClient, "renew", reply_late_and_then_hang)
        await sent.wait()
        await trio.sleep(TTL + 0.1)
        nursery.start_soon(ref.ask, Write("late"))
        await trio.sleep(1)
        assert runs == ["early"]
        is_back.set()
    assert runs == ["early", "late"]


async def test_turn_that_follows_a_failed_commit_is_not_committed(autojump_clock, serve, faults):
    """Its state contains the failed turn. Other keys of the partition are not affected."""
    async with serve(partitions=1) as entities:
        ref, faults.delay, faults.errors["commit"] = entities.ref(Journal, "a"), 1, [StoreFull("db", "commit")]
        slow = entities.ref(Journal, "slow").ask(Script(sleep=10), timeout=11.5)
        error, *replies = await in_order(ref.ask(Write("1")), ref.ask(Script(write="2", sleep=0.5)), slow)
        assert (type(error), replies) == (NotDelivered, [["2"], []])


@pytest.mark.parametrize("interval", [0.3, 1.1, 4])
async def test_requests_wait_for_a_cancelled_turn_and_keep_their_order(autojump_clock, serve, interval):
    running = []

    class SlowToCancel(Journal):
        async def script(self, msg):
            running.append(msg)
            try:
                assert running == [msg]
                return await super().script(msg)
            finally:
                with trio.CancelScope(shield=True):
                    await trio.sleep(msg.sleep)
                running.remove(msg)

    async with serve(SlowToCancel) as entities:
        ref = entities.ref(SlowToCancel, "a")
        async with trio.open_nursery() as nursery:
            for number in range(6):
                nursery.start_soon(ref.ask, Script(write=str(number), sleep=0 if number else 5))
                await trio.sleep(interval)
                if number == 0:
                    fence(serve.store)
        assert await ref.ask(Script()) == list("012345")
