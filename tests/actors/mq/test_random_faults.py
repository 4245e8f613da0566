"""Random crashes, store faults and membership changes cause no message loss and no leaks."""

from collections import Counter
from random import Random

import pytest
import trio

from actors.mq import ChannelClient, ChannelClosed, ChannelError, Consumer, DeliveryEnded, Producer, open_channels
from actors.testing import run_virtual
from leases import LeasesError, MemoryClient, MemoryPayloads, MemoryStore, PayloadStore, StoreLimits
from tests._scale import scaled
from tests.leases.payload._faults import FaultyPayloads

TTL = 8
LASTS = 40.0
"""Seconds of fault injection."""


class FaultScenario:
    """The shared stores and the record of all messages."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.store = MemoryStore(seed=seed, limits=StoreLimits(min_ttl=1))
        self.memory = MemoryPayloads(seed=seed)
        self.payloads: PayloadStore = FaultyPayloads(self.memory) if seed % 2 else self.memory
        self.tried = 0
        self.put: set[bytes] = set()
        self.done: Counter[object] = Counter()
        self.lasts = True

    def client(self, name: str) -> MemoryClient:
        """Return a store client with random faults of every kind."""
        client = self.store.client(name)
        for call in ("commit", "transact", "get", "range", "grant", "keep_alive", "revoke"):
            for fault in ("slow", "slow_reply", "error", "lost_request", "lost_reply", "late"):
                client.faults.rate(call, fault, self.random.choice([0, 0.01, 0.03]), delay=(0.0, 0.3))
        client.faults.rate("receive", "lost_watch", 0.01)
        return client

    async def process(self, name: str) -> None:
        """Run one process after another, each closed or killed."""
        while self.lasts:
            client = self.client(name)
            with trio.CancelScope() as life:
                async with (
                    open_channels(client, payload=self.payloads, instance=name) as kv,
                    trio.open_nursery() as nursery,
                ):
                    for _ in range(self.random.randrange(3)):
                        nursery.start_soon(self.produce, kv)
                        nursery.start_soon(self.consume, kv)
                    await trio.sleep(self.random.uniform(0, 20))
                    if self.random.random() < 0.5:
                        client.partition()
                        life.cancel()
                    nursery.cancel_scope.cancel()
            await trio.sleep(self.random.uniform(0, 3))

    async def produce(self, kv: ChannelClient) -> None:
        while self.lasts:
            try:
                async with kv.producer("frames", ttl=TTL) as producer:
                    await self._put(producer)
            except LeasesError, ChannelError:
                await trio.sleep(self.random.random())

    async def _put(self, producer: Producer) -> None:
        for _ in range(self.random.randrange(40)):
            self.tried += 1
            payload = b"%d" % self.tried + b"x" * self.random.choice([0, 5000])
            with trio.move_on_after(self.random.choice([0.01, 5])) as scope:
                await producer.put(payload)
            if not scope.cancelled_caught:
                self.put.add(payload)
            await trio.sleep(self.random.choice([0, 0.01, 0.3]))

    async def consume(self, kv: ChannelClient) -> None:
        while self.lasts:
            try:
                async with kv.consumer("frames", ttl=TTL, stall_after=self.random.choice([5, 1800])) as consumer:
                    with trio.move_on_after(self.random.uniform(0, 10)):
                        await self.get(consumer)
            except LeasesError, ChannelError:
                await trio.sleep(self.random.random())

    async def get(self, consumer: Consumer) -> None:
        async for message in consumer:
            await trio.sleep(self.random.choice([0, 0.001, 0.05]))
            try:
                if self.random.random() < 0.95:
                    await message.ack()
                    self.done[message.payload] += 1
                else:
                    message.put_back()
            except DeliveryEnded:
                pass


@pytest.mark.parametrize("seed", scaled([2], range(3)))
def test_random_faults_lose_no_message(seed: int) -> None:
    async def main() -> None:
        all_ = FaultScenario(seed)
        async with open_channels(all_.store.client("keeper"), payload=all_.memory) as kv:
            keeper = await kv.open_producer("frames", ttl=TTL, max_deliveries=1000)
            with trio.fail_after(LASTS + 100):
                async with trio.open_nursery() as nursery:
                    for name in "abc":
                        nursery.start_soon(all_.process, name)
                    await trio.sleep(LASTS)
                    all_.lasts = False
            frames = await kv.open_consumer("frames")
            with trio.move_on_after(300):  # the leases of killed members must expire too
                await all_.get(frames)
            assert len(all_.put) > 100
            assert all_.put - set(all_.done) == set()
            # Kills and partitions cause some duplicates.
            assert sum(all_.done.values()) - len(all_.done) < len(all_.done) / 10
            seen = await kv.channel("frames")
            assert (seen.messages, seen.dead_letters.messages) == (0, 0)
            assert [one.member for one in (*seen.producers, *seen.consumers)] == [keeper.member, frames.member]
            assert [sub.owner for sub in seen.subs] == [frames.member]
            assert await all_.memory.names(frames._engine.membership.meta.payload_lease) == []
            with pytest.raises(ChannelClosed):
                await kv.aclose()
                await frames.get()
        await trio.sleep(2 * TTL)
        assert [item.key for item in (await all_.store.range("")).items] == ["ids/channels/default"]
        assert all_.store.state().leases == ()

    run_virtual(main, seed=seed)
