"""Batches of small messages are bundled into one value when the payload store is separate."""

import pytest
import trio

from actors.mq._consumer._log_reader import BatchReader

from .._clients import Process, SharedStores, consume, is_empty, lease_of_payloads, numbers, take

pytestmark = pytest.mark.parametrize("shared", ["inline beside fetched"], indirect=True)

COUNT = 100
SIZE = 1000


def messages(count: int = COUNT) -> list[bytes]:
    return [number.ljust(SIZE) for number in numbers(count)]


def bundles(shared: SharedStores) -> int:
    """Return the number of stored bundles."""
    return sum("/bundle-" in name for values in shared.memory._values.values() for name in values)


async def test_bundle_is_deleted_with_its_last_message(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(messages())
        assert bundles(shared) == 1
        batch = next(key for key in await shared.keys("channels/") if "/log/" in key)
        item = await shared.store.get(batch)
        assert item is not None
        assert len(item.value) < COUNT * 10
        assert await consume(frames, COUNT - 1) == messages()[:-1]
        await frames.flush()
        assert bundles(shared) == 1
        assert await consume(frames, 1) == messages()[-1:]
        await frames.flush()
        assert bundles(shared) == 0


async def test_small_batches_stay_inline(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(messages(10))
        await producer.put(bytes(4000))
        assert bundles(shared) == 0
        await consume(frames, 11)


async def test_slow_bundle_delays_only_its_producer(shared: SharedStores, a: Process) -> None:
    async with (
        a.kv.producer("frames") as slow,
        a.kv.producer("frames") as other,
        a.kv.consumer("frames") as frames,
    ):
        await trio.sleep(1)
        shared.faulty.delay("get", seconds=3.0)
        await slow.put_many(messages())
        await slow.put(b"after")
        await other.put(b"other")
        assert await consume(frames, 1, within=1) == [b"other"]
        assert await consume(frames, COUNT + 1) == [*messages(), b"after"]


async def test_lost_bundle_produces_dead_letters(shared: SharedStores, a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer:
        await producer.put_many(messages(20))
        await producer.put(b"after")
        lease = lease_of_payloads(producer)
        assert await shared.memory.delete(lease, await shared.payload_names(producer)) == 1
        async with b.kv.consumer("frames") as frames, b.kv.consumer("frames", dead_letters=True) as dead:
            assert await consume(frames, 1) == [b"after"]
            for letter in await take(dead, 20):
                assert letter.fate is not None
                assert letter.fate.reason == "its payload is gone"
                await letter.ack()


async def test_takeover_resumes_a_partly_consumed_bundle(shared: SharedStores, a: Process, b: Process) -> None:
    async with a.kv.producer("frames", ttl=5) as producer:
        await producer.put_many(messages())
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 30) == messages()[:30]
            await frames.flush()
            await take(frames, 5)
            await b.kill()
        async with a.kv.consumer("frames") as frames:
            assert sorted(await consume(frames, COUNT - 30, within=60)) == sorted(messages()[30:])  # type: ignore[type-var]
            assert await is_empty(frames)


async def test_failed_bundle_write_falls_back_to_inline(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        shared.faulty.fail("put")
        await producer.put_many(messages())
        assert bundles(shared) == 0
        assert await consume(frames, COUNT) == messages()


@pytest.mark.parametrize("until", ["limit", "close", "maintenance"])
async def test_busy_consumer_deletes_bundles_in_groups(shared, a, until):
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        for _ in range(20):
            await producer.put_many(messages(20))
        await trio.sleep(1)
        finished = 16 if until == "limit" else 3
        for _ in range(finished):
            assert bundles(shared) == 20
            await consume(frames, 20)
            await frames.flush()
        if until == "close":
            await frames.aclose()
        elif until == "maintenance":
            await trio.sleep(11)
        assert bundles(shared) == 20 - finished


@pytest.mark.parametrize("fits", [True, False])
async def test_lagging_consumer_rereads_only_uncached_batches(a, monkeypatch, fits):
    reads, read = [], BatchReader._read
    monkeypatch.setattr(BatchReader, "_read", lambda self, page: reads.append(page) or read(self, page))
    if not fits:
        monkeypatch.setattr("actors.mq._consumer._log_reader.MAX_CACHE_BYTES", 16_000)
    expected = messages(30 * COUNT)
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        for first in range(0, len(expected), COUNT):
            await producer.put_many(expected[first : first + COUNT])
        assert await consume(frames, len(expected)) == expected
    assert bool(reads) != fits


async def test_purge_invalidates_cached_batches(a):
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        for _ in range(20):
            await producer.put_many(messages())
        await trio.sleep(1)
        assert await a.kv.purge("frames") == 20 * COUNT
        await trio.sleep(1)
        assert await is_empty(frames)
        assert (await a.kv.channel("frames")).dead_letters.messages == 0
