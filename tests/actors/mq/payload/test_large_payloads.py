"""Large payloads are copied as little as possible, and small ones are fetched in batches."""

import tracemalloc
from array import array
from collections.abc import Collection

import pytest
import trio

from actors.mq import ChannelClient, open_channels
from leases import MemoryStore
from leases.payload import Parts
from leases.payload._coordinated import CoordinatedPayloads
from tests.leases.payload._redis import RedisServer

SIZE = 64 * 1024**2


async def peak(kv: ChannelClient) -> float:
    """Return the peak memory of an array's round trip, as a multiple of its size."""
    pixels = array("H", bytes(SIZE))
    pixels[-1] = 7
    async with kv.producer("frames") as producer, kv.consumer("frames") as frames:
        tracemalloc.start()
        try:
            await producer.put({"pixels": pixels, "width": 8192})
            with trio.fail_after(60):
                message = await frames.get()
            most = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        assert isinstance(message.payload, dict)
        found = message.payload["pixels"]
        assert isinstance(found, memoryview)
        assert (found.format, found.shape, found.readonly, found[-1]) == ("H", (SIZE // 2,), True, 7)
        assert message.payload["width"] == 8192
        await message.ack()
    return most / SIZE


@pytest.mark.row("channels:A12")
async def test_an_array_is_copied_once_on_the_embedded_store() -> None:
    async with open_channels("embedded:") as kv:
        assert await peak(kv) < 1.2


@pytest.mark.row("channels:A12")
async def test_array_copies_through_redis_are_bounded() -> None:
    with RedisServer() as redis:
        async with open_channels("embedded:", payload=redis.url) as kv:
            assert await peak(kv) < 2.5


class Counted(CoordinatedPayloads):
    """An asynchronous payload store that counts its fetches."""

    calls = 0

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        self.calls += 1
        await trio.sleep(0.001)
        return await super().get(lease_id, names)


@pytest.mark.parametrize(("size", "least", "most"), [(8 * 1024, 10, 40), (300 * 1024, 40, 160)])
async def test_small_fetches_are_batched_and_large_ones_concurrent(
    size: int, least: int, most: int, autojump_clock: object
) -> None:
    payloads = Counted(MemoryStore())
    async with (
        open_channels("embedded:", payload=payloads) as kv,
        kv.producer("frames") as producer,
        kv.consumer("frames") as frames,
    ):
        for number in range(160):
            await producer.put(bytes([number]) * size)
        for number in range(160):
            message = await frames.get()
            assert message.payload == bytes([number]) * size
            await message.ack()
    assert least <= payloads.calls <= most
