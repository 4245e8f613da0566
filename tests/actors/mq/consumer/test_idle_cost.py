"""What an idle consumer reads does not grow with the number of consumers."""

import pytest
import trio

from actors.mq import open_channels
from leases import open_store


@pytest.mark.parametrize("backlog", [0, 200], ids=["no backlog", "beside a backlog"])
async def test_reads_of_each_idle_consumer(autojump_clock, monkeypatch, backlog):
    async def consume(consumer):
        async for message in consumer:
            await message.ack()

    async def reads_per_consumer(consumers):
        async def counted_range(self, *args, **options):
            reads.append(None)
            return await plain_range(self, *args, **options)

        async with open_store("embedded:") as store, open_channels(store) as client, trio.open_nursery() as nursery:
            producer = await client.open_producer("orders")
            holder = await client.open_consumer("orders", ack_within=3600)
            for _ in range(backlog):  # Each is a key in the first log, which a search must pass.
                await producer.put(b"held")
                await holder.get()
            nursery.start_soon(consume, holder)
            for _ in range(consumers):
                nursery.start_soon(consume, await client.open_consumer("orders"))
            await trio.sleep(15)
            reads, plain_range = [], type(store).range
            with monkeypatch.context() as patch:
                patch.setattr(type(store), "range", counted_range)
                for _ in range(20):
                    await producer.put(b"order")
                    await trio.sleep(1)
            nursery.cancel_scope.cancel()
        return len(reads) / consumers

    few, many = await reads_per_consumer(3), await reads_per_consumer(30)
    assert 0 < many <= 2 * few
