"""Inspection paginates large key ranges on a real etcd."""

from collections.abc import Iterator

import pytest
import trio

from actors.mq import open_channels
from actors.mq._channel._keys import PAGE_SIZE, ChannelKeys
from actors.mq._channel._records import Offsets, encode_packed
from leases import Put, open_store
from tests.leases._etcd import EtcdServer
from tests.leases._recording import StoreLog

MANY = 100_000
AT_ONCE = 125  # keys per transaction


@pytest.fixture(scope="module")
def etcd() -> Iterator[EtcdServer]:
    with EtcdServer("alternate", name="survey") as server:
        yield server


@pytest.mark.slow
@pytest.mark.row("channels:A119")
async def test_offsets_of_100000_producers_are_paginated(etcd: EtcdServer) -> None:
    offsets = encode_packed(Offsets(next=1, count=1, size=5, put=1, put_size=5))
    async with open_store(etcd.url("many")) as store:
        log = StoreLog(store)
        async with open_channels(log.store(store, "client")) as kv, kv.producer("jobs") as jobs:
            keys, atonce = ChannelKeys.of("default", jobs.channel), trio.CapacityLimiter(8)
            meta = await store.get(keys.meta)
            assert meta is not None

            async def write(first: int) -> None:
                numbers = range(first, first + AT_ONCE)
                async with atonce:
                    await store.commit(
                        [], [Put(keys.offsets("1", f"{n:016x}"), offsets, lease=meta.lease) for n in numbers]
                    )

            async with trio.open_nursery() as nursery:
                for first in range(0, MANY, AT_ONCE):
                    nursery.start_soon(write, first)
            await jobs.put(b"x")

            log.calls.clear()
            seen = await kv.channel("jobs")
            assert len(seen.subs[0].offsets) == MANY + 1
            assert log.calls.count(("client", "range")) >= MANY / PAGE_SIZE

            async with kv.consumer("jobs") as reader:  # it also loads all offsets
                message = await reader.get()
                assert message.payload == b"x"
                await message.ack()
