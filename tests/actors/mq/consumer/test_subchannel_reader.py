"""`SubChannelReader`: timers and capacity counters."""

import pytest
import trio
import trio.testing

from actors.mq import open_channels
from actors.mq._consumer._maintenance import IDLE_FOR


async def test_each_delayed_message_wakes_an_idle_consumer(autojump_clock: trio.testing.MockClock) -> None:
    async with open_channels("embedded:") as kv, kv.producer("jobs") as jobs, kv.consumer("jobs") as reader:
        for delay in (5, 3, 4):
            begun = trio.current_time()
            await jobs.put(b"x", delay=delay)
            with trio.fail_after(60):
                message = await reader.get()
            assert trio.current_time() - begun == pytest.approx(delay, abs=0.1)
            await message.ack()
            await reader.flush()
            await trio.sleep(20)


async def test_consuming_dead_letters_frees_no_capacity(autojump_clock: trio.testing.MockClock) -> None:
    async with (
        open_channels("embedded:") as kv,
        kv.producer("jobs", capacity=3, max_deliveries=1) as jobs,
        kv.consumer("jobs") as reader,
        kv.consumer("jobs", dead_letters=True) as dead,
    ):
        for _ in range(5):
            await jobs.put(b"bad")
            await (await reader.get()).nack()
            await (await dead.get()).ack()
        await dead.flush()
        put = 0
        with trio.move_on_after(60):
            while True:
                await jobs.put(b"good")
                put += 1
        assert put == 3


async def test_recreated_sub_channel_keeps_its_counters(autojump_clock: trio.testing.MockClock) -> None:
    async with open_channels("embedded:") as kv, kv.producer("jobs") as jobs, kv.consumer("jobs") as reader:

        async def put_and_take(count: int) -> None:
            await jobs.put_many([b"x"] * count)
            for _ in range(count):
                await (await reader.get()).ack()
            await reader.flush()

        async with kv.consumer("jobs"):
            await trio.sleep(5)
            assert [sub.name for sub in (await kv.channel("jobs")).subs] == ["1", "2"]
            await jobs.put_many([b"x"] * 4)
        await put_and_take(6)  # includes the other consumer's share
        for _ in range(4):
            await (await reader.get()).ack()
        await trio.sleep(3 * IDLE_FOR)
        assert [sub.name for sub in (await kv.channel("jobs")).subs] == ["1"]
        async with kv.consumer("jobs") as other:
            await trio.sleep(5)
            await jobs.put_many([b"x"] * 8)
            await (await other.get()).ack()
            await other.flush()
            seen = await kv.channel("jobs")
            assert [(sub.name, sub.messages) for sub in seen.subs] == [("1", 4), ("2", 3)]
            assert seen.messages == 7
            assert seen.size == sum(sub.size for sub in seen.subs)
