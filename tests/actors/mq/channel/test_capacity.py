"""Capacity limits and backpressure, also with concurrent producers."""

import pytest
import trio

from actors.mq import Producer
from actors.mq._channel._records import Scope
from actors.mq._payload._codec import pack

from .._clients import Process, SharedStores, all_payload_modes, consume, is_empty, numbers, take

QUARTER = 256 * 1024


async def waits(producer: Producer, payload: bytes, lasting: float = 1.0) -> bool:
    """Return whether a put blocks, and cancel it if so."""
    with trio.move_on_after(lasting) as scope:
        await producer.put(payload)
    return scope.cancelled_caught


@all_payload_modes
@pytest.mark.row("channels:A45")
@pytest.mark.row("channels:A48")
@pytest.mark.parametrize("scope", ["channel", "sub-channel"])
async def test_ack_unblocks_a_put_on_a_full_channel(a: Process, b: Process, scope: Scope) -> None:
    async with a.kv.producer("frames", capacity=2, scope=scope) as producer, b.kv.consumer("frames") as frames:
        await producer.put_many(numbers(2))
        woken: list[float] = []

        async def put() -> None:
            for number in range(2, 5):
                await producer.put(b"%d" % number)
                woken.append(trio.current_time())

        async with trio.open_nursery() as nursery:
            nursery.start_soon(put)
            messages = await take(frames, 2)
            for freed in range(3):
                await trio.sleep(7)
                assert len(woken) == freed  # messages in flight still use capacity
                start = trio.current_time()
                await messages.pop(0).ack()
                await trio.sleep(0.1)
                assert woken[freed:] == [pytest.approx(start, abs=0.1)]
                messages += await take(frames, 1)


@pytest.mark.row("channels:A45")
async def test_at_most_once_get_frees_capacity(a: Process) -> None:
    async with (
        a.kv.producer("frames", capacity=2) as producer,
        a.kv.consumer("frames", delivery="at-most-once") as frames,
    ):
        await producer.put_many(numbers(2))
        assert await waits(producer, b"2")
        await frames.get()
        assert not await waits(producer, b"2", lasting=0.1)
        assert await waits(producer, b"3")


@pytest.mark.row("channels:A46")
async def test_concurrent_producers_fill_capacity_exactly(shared: SharedStores, a: Process) -> None:
    taken: list[bytes] = []
    async with trio.open_nursery() as nursery:

        async def produce(name: int) -> None:
            process = await shared.process(str(name))
            process.store.faults.rate("commit", "slow", 0.5, delay=(0.0, 0.01))
            process.store.faults.rate("commit", "lost_reply", 0.1)
            async with process.kv.producer("frames", capacity=10) as producer:
                for number in range(5):
                    await producer.put(payload := b"%d/%d" % (name, number))
                    taken.append(payload)

        for name in range(8):
            nursery.start_soon(produce, name)
        await trio.sleep(20)
        assert len(taken) == 10
        assert (await a.kv.channel("frames")).messages == 10
        async with a.kv.consumer("frames") as frames:
            got = [await consume(frames, 1, within=10) for _ in range(40)]
            assert len({str(one) for one in got}) == 40
            assert await is_empty(frames)


@all_payload_modes
@pytest.mark.row("channels:A47")
async def test_capacity_bytes_is_enforced(a: Process) -> None:
    payload = bytes(QUARTER - pack(bytes(QUARTER)).size + QUARTER)  # a quarter, including overhead
    async with a.kv.producer("frames", capacity_bytes=4 * QUARTER) as producer, a.kv.consumer("frames") as frames:
        for _ in range(4):
            assert not await waits(producer, payload)
        assert await waits(producer, payload)
        assert await waits(producer, b"")
        await consume(frames, 1)
        assert not await waits(producer, payload, lasting=0.1)


@pytest.mark.row("channels:A47")
@pytest.mark.parametrize(("scope", "room"), [("channel", 10), ("sub-channel", 20)])
async def test_capacity_scope_is_channel_or_sub_channel(a: Process, scope: Scope, room: int) -> None:
    async with (
        a.kv.producer("frames", capacity=10, scope=scope) as producer,
        a.kv.consumer("frames") as one,
        a.kv.consumer("frames") as two,
    ):
        await trio.sleep(1)
        assert len((await a.kv.channel("frames")).subs) == 2
        with trio.move_on_after(1):
            for payload in numbers(30):
                await producer.put(payload)
        assert producer.snapshot().put == room
        got = [await frames.get_many(100) for frames in (one, two)]
        assert [len(messages) for messages in got] == [room // 2, room // 2]


@pytest.mark.row("channels:A46")
async def test_batch_larger_than_capacity_is_split(a: Process) -> None:
    async with (
        a.kv.producer("frames", capacity=10) as producer,
        a.kv.consumer("frames") as frames,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(producer.put_many, numbers(35))
        await trio.sleep(1)
        assert (await a.kv.channel("frames")).messages == 10
        assert await consume(frames, 35) == numbers(35)
