"""Puts to an embedded store are deferred and batched, with no visible effect."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
import trio

from actors.mq import NoMessage, open_kv_client
from leases import MemoryStore

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from actors.mq import KvClient

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.fixture
async def store(virtual_time: None) -> AsyncIterator[MemoryStore]:
    async with MemoryStore() as made:
        yield made


async def numbered(kv: KvClient, count: int) -> None:
    async with kv.producer("frames") as producer:
        for number in range(count):
            await producer.put(b"%d" % number)


async def test_consecutive_puts_share_a_transaction(store: MemoryStore) -> None:
    async with open_kv_client(store) as kv, kv.producer("frames") as producer:
        before = store.state().revision
        for number in range(10):
            await producer.put(b"%d" % number)
        assert store.state().revision == before + 1


async def test_reads_see_deferred_puts(store: MemoryStore) -> None:
    async with (
        open_kv_client(store, instance="a") as a,
        open_kv_client(store, instance="b") as b,
        a.producer("frames") as producer,
        b.consumer("frames") as frames,
    ):
        await trio.sleep(1)  # until it owns a sub-channel
        for number in range(40):
            await producer.put(b"%d" % number)
            assert producer.snapshot().put == number + 1
            message = frames.get_nowait()
            assert message.payload == b"%d" % number
            await message.ack()
        await frames.flush()
        await producer.put(b"last")
        assert (await b.channel("frames")).messages == 1
        assert frames.get_nowait().payload == b"last"
        with pytest.raises(NoMessage):
            frames.get_nowait()


async def test_deferred_puts_survive_producer_failure(store: MemoryStore) -> None:
    async with open_kv_client(store, instance="reader") as kv, kv.consumer("frames") as frames:
        producer = await kv.open_producer("frames")
        await producer.put(b"closed")
        await producer.aclose()
        client = store.client("other")
        with trio.CancelScope() as scope:
            async with open_kv_client(client, instance="other") as other, other.producer("frames") as last:
                await last.put(b"cut off")
                client.partition()
                scope.cancel()
        with trio.fail_after(30):
            assert {(await frames.get()).payload for _ in range(2)} == {b"closed", b"cut off"}


async def test_puts_are_not_deferred_near_capacity(store: MemoryStore) -> None:
    async with (
        open_kv_client(store) as kv,
        kv.producer("frames", capacity=10) as one,
        kv.producer("frames") as two,
        trio.open_nursery() as nursery,
    ):
        for producer in (one, two):
            nursery.start_soon(producer.put_many, [b"x"] * 8)
        await trio.sleep(1)
        assert one.snapshot().put + two.snapshot().put == 10
        nursery.cancel_scope.cancel()
