"""Producer weights, and message headers, TTLs, delays and priorities."""

from time import time

import pytest
import trio

from actors.mq import ChannelClosed, Consumer, Message, Outgoing, SettingRefused
from tests._scale import scaled

from .._clients import (
    Process,
    SharedStores,
    all_payload_modes,
    consume,
    is_empty,
    main_payload_modes,
    numbers,
    payloads_of,
    take,
)

# -- weights


async def consume_slowly(frames: Consumer, count: int) -> list[object]:
    """Consume messages at 0.1 ms each."""
    got: list[object] = []
    for _ in range(count):
        got += await consume(frames, 1)
        await trio.sleep(0.0001)
    return got


@main_payload_modes
@pytest.mark.row("channels:A8")
async def test_delivery_is_proportional_to_producer_weight(a: Process, b: Process) -> None:
    async with (
        a.kv.producer("frames", weight=1) as light,
        b.kv.producer("frames", weight=3) as heavy,
        b.kv.consumer("frames") as frames,
    ):
        each = scaled(600, 3000)
        for producer in (light, heavy):
            await producer.put_many([producer.member.encode()] * each)
        got: list[object] = []
        while len(got) < each * 4 // 3:
            got += await consume_slowly(frames, 100)
            # The ratio holds throughout, so the low-weight producer is never starved.
            assert got.count(heavy.member.encode()) == pytest.approx(len(got) * 3 / 4, abs=20)


async def test_weights_hold_for_a_consumer_that_is_faster_than_the_store(a: Process) -> None:
    async with (
        a.kv.producer("frames", weight=1) as light,
        a.kv.producer("frames", weight=3) as heavy,
        a.kv.consumer("frames") as frames,
    ):
        for producer in (light, heavy):
            await producer.put_many([producer.member.encode()] * 3000)
        await trio.sleep(1)  # until the consumer has seen all batches
        a.store.faults.rate("commit", "slow", 1.0, delay=(0.02, 0.02))
        got = await consume_slowly(frames, 2000)
        a.store.faults.clear()
        assert got.count(heavy.member.encode()) == pytest.approx(1500, abs=50)


@main_payload_modes
@pytest.mark.row("channels:A9")
async def test_set_weight_applies_to_queued_messages(a: Process, b: Process) -> None:
    async with (
        a.kv.producer("frames") as one,
        a.kv.producer("frames") as two,
        b.kv.consumer("frames", prefetch=0) as frames,
    ):
        for producer in (one, two):
            await producer.put_many([producer.member.encode()] * 1000)
        for weight in (1, 4, 1):
            await two.set_weight(weight)
            assert two.weight == weight
            await trio.sleep(1)
            got = await consume_slowly(frames, 200)
            assert got.count(two.member.encode()) == pytest.approx(200 * weight / (weight + 1), abs=3)
        with pytest.raises(SettingRefused):
            await two.set_weight(0)
        await two.put(b"still here")


# -- messages


@all_payload_modes
@pytest.mark.row("channels:A114")
async def test_message_reports_its_origin(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put(b"0", headers={"nr": 1, "name": "x", "raw": b"\0"})
        await producer.put(b"1")
        first, second = await take(frames, 2)
        assert (first.headers, second.headers) == ({"nr": 1, "name": "x", "raw": b"\0"}, {})
        assert first.producer == second.producer == producer.member
        assert first.id != second.id
        assert first.put_at == pytest.approx(time(), abs=60)
        assert first.fate is None


@all_payload_modes
@pytest.mark.row("channels:A114")
async def test_delayed_message_is_delivered_when_due(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        start = trio.current_time()
        await producer.put_many([Outgoing(b"%d" % delay, delay=delay) for delay in (30, 10, 20)])
        await producer.put(b"now")
        came: list[tuple[object, float]] = []
        for _ in range(4):
            (payload,) = await consume(frames, 1, within=60)
            came.append((payload, trio.current_time() - start))
        expected = [(b"now", 0), (b"10", 10), (b"20", 20), (b"30", 30)]
        assert came == [(payload, pytest.approx(at, abs=0.1)) for payload, at in expected]


@all_payload_modes
@pytest.mark.row("channels:A114")
async def test_expired_message_is_not_delivered(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames", capacity=3) as producer, a.kv.consumer("frames") as frames:
        await producer.put_many([Outgoing(b"old", ttl=5), Outgoing(b"x" * 5000, ttl=5), Outgoing(b"young", ttl=50)])
        await trio.sleep(10)
        assert await consume(frames, 1) == [b"young"]
        assert await is_empty(frames)
        await frames.flush()
        assert await shared.payload_names(producer) == []
        with trio.fail_after(1):
            await producer.put_many(numbers(3))  # expired messages free their capacity


@all_payload_modes
@pytest.mark.row("channels:A114")
async def test_higher_priorities_come_first(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        for number, priority in enumerate((0, -5, 5, 0, 1000, 5, -1000)):
            await producer.put(b"%d" % number, priority=priority)
        await trio.sleep(1)
        assert await consume(frames, 7) == [b"4", b"2", b"5", b"0", b"3", b"1", b"6"]


@pytest.mark.row("channels:A114")
@pytest.mark.parametrize(
    ("trait", "value"),
    [
        ("ttl", 0), ("ttl", -1), ("ttl", True), ("ttl", float("nan")), ("delay", -1), ("delay", "5"),
        ("delay", float("inf")), ("priority", 1001), ("priority", -1001), ("priority", 0.5),
    ],
)  # fmt: skip
async def test_invalid_option_error_names_the_option(a: Process, trait: str, value: object) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        with pytest.raises(SettingRefused) as caught:
            await producer.put(b"0", **{trait: value})  # type: ignore[arg-type]
        assert caught.value.setting == trait
        assert await is_empty(frames)


# -- iteration


@all_payload_modes
@pytest.mark.row("channels:A113")
async def test_several_tasks_iterate_over_one_consumer(a: Process) -> None:
    got: list[Message] = []

    async def work(frames: Consumer) -> None:
        async for message in frames:
            got.append(message)
            await message.ack()

    frames = await a.kv.open_consumer("frames")
    async with a.kv.producer("frames") as producer, trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(work, frames)
        await producer.put_many(numbers(50))
        await trio.sleep(1)
        await frames.aclose()
    assert payloads_of(got) == numbers(50)


@pytest.mark.row("channels:A113")
async def test_iteration_raises_when_the_channel_is_deleted(a: Process) -> None:
    async with a.kv.consumer("frames") as frames:
        await a.kv.delete("frames")
        with pytest.raises(ChannelClosed):
            async for _ in frames:
                pass
        assert not frames.is_closed
    assert frames.is_closed
