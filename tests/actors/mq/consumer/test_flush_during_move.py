"""`flush` reports lost acks whose transaction also moves messages."""

import pytest
import trio

from actors.mq import DeliveryEnded, open_channels
from leases import StoreBusy

from .._clients import Remote, numbers, own_lease, take


async def test_flush_raises_if_the_lease_is_lost_while_a_move_is_planned(shared, b):
    reads, is_planning = [], trio.Event()

    class StalledPlanning(Remote):
        async def get(self, key, **options):
            if "/roster/subs/" in key:  # a move reads its target's record
                reads.append(key)
                if len(reads) == 1:  # the retry then includes this ack
                    await message.ack()
                    raise StoreBusy("store", "get")
                if len(reads) == 2:
                    is_planning.set()
                    await trio.sleep(5)
            return await self._store.get(key, **options)

    async with (
        open_channels(StalledPlanning(shared.store.client("a")), payload=shared.payloads) as kv,
        b.kv.producer("jobs", retention=600) as producer,
        kv.consumer("jobs") as busy,
    ):
        await producer.put_many(numbers(10))
        (message,) = await take(busy, 1)
        async with b.kv.consumer("jobs") as idle, trio.open_nursery() as nursery:
            nursery.start_soon(idle.get)
            with trio.fail_after(10):
                await is_planning.wait()
            await shared.store.revoke(own_lease(busy))
            await trio.sleep(1)
            with pytest.raises(DeliveryEnded):
                await busy.flush()
