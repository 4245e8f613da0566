"""Rare races between clients, reproduced in one process."""

from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import pytest
import trio

from actors.mq import ChannelClient, open_channels
from actors.mq._channel._keys import ids_name
from leases import NO_LEASE, CompareFailed, IdAllocator, MemoryClient, MemoryPayloads, MemoryStore, WatchStream

from .._clients import Remote


class GatedWatches(Remote):
    """A store whose watch responses wait for `pass_` while `holding` is set."""

    def __init__(self, store: MemoryClient) -> None:
        super().__init__(store)
        self.holding = False
        self.pass_ = trio.Semaphore(0)

    @asynccontextmanager
    async def watch(self, prefix: str, *, after: int) -> AsyncGenerator[Any]:
        async with self._store.watch(prefix, after=after) as stream:
            yield SlowWatch(self, stream)


class SlowWatch:
    def __init__(self, slow: GatedWatches, stream: WatchStream) -> None:
        self.slow = slow
        self.stream = stream

    async def receive(self) -> object:
        answer = await self.stream.receive()
        if self.slow.holding:
            await self.slow.pass_.acquire()
        return answer


@pytest.mark.usefixtures("virtual_time")
async def test_lagging_shared_view_does_not_close_a_new_consumer() -> None:
    """A client's endpoints share one view of the member list, which may not show the newest member yet."""
    store, payloads = MemoryStore(seed=1), MemoryPayloads(seed=1)
    slow: Any = GatedWatches(store.client("here"))
    async with (
        open_channels(slow, payload=payloads) as here,
        open_channels(store, payload=payloads) as there,
        here.consumer("jobs"),
    ):
        slow.holding = True
        async with there.producer("jobs") as jobs:
            await trio.sleep(1)
            async with here.consumer("jobs") as second:
                slow.pass_.release()  # the view shows the producer but not yet the consumer
                await trio.sleep(1)
                assert second._engine.receiver.closed is None
                slow.holding = False
                for _ in range(100):
                    slow.pass_.release()
                await trio.sleep(1)
                for number in range(2):  # one for each
                    await jobs.put(b"%d" % number)
                with trio.fail_after(5):
                    await (await second.get()).ack()


class ContendedIds(Remote):
    """A store in which every id allocation loses a race. The first winner creates the requested channel."""

    def __init__(self, store: MemoryClient, there: ChannelClient) -> None:
        super().__init__(store)
        self.there = there
        self.attempts = 0

    async def transact(self, compares: Any, actions: Any, otherwise: Any = ()) -> object:
        if any(getattr(action, "key", "") == f"ids/{ids_name('default')}" for action in actions):
            self.attempts += 1
            if self.attempts == 1:
                await self.there.open_producer("jobs")
            await IdAllocator(self.there.stores.control, ids_name("default"), lease=NO_LEASE, block=1).next()
        return await self._store.transact(compares, actions, otherwise)


@pytest.mark.usefixtures("virtual_time")
async def test_id_contention_falls_back_to_the_existing_channel() -> None:
    store, payloads = MemoryStore(seed=1), MemoryPayloads(seed=1)
    async with open_channels(store, payload=payloads) as there:
        crowded: Any = ContendedIds(store.client("here"), there)
        async with open_channels(crowded, payload=payloads) as here, here.consumer("jobs") as worker:
            assert crowded.attempts > 1
            assert worker.channel == (await there.channel("jobs")).id


class SlowCommits(Remote):
    """A store with slow transactions. `refused` counts the failed compares."""

    refused = 0

    async def commit(self, *arguments: Any) -> object:
        await trio.sleep(0.01)
        try:
            return await self._store.commit(*arguments)
        except CompareFailed:
            self.refused += 1
            raise


@pytest.mark.usefixtures("virtual_time")
async def test_producers_of_one_client_do_not_conflict_on_capacity() -> None:
    far: Any = SlowCommits(MemoryStore(seed=1).client("here"))
    async with open_channels(far, payload=MemoryPayloads(seed=1)) as kv, AsyncExitStack() as stack:
        producers = [await stack.enter_async_context(kv.producer("jobs")) for _ in range(20)]
        for _ in range(5):
            async with trio.open_nursery() as nursery:
                for producer in producers:
                    nursery.start_soon(producer.put, b"x")
        assert far.refused <= 1
        assert (await kv.channel("jobs")).messages == 100
