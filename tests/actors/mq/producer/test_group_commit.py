"""Group commit: the producers of one client share transactions without blocking or failing each other."""

from collections.abc import Iterator
from contextlib import suppress

import pytest
import trio
import trio.testing

from actors.mq import ChannelClient, ChannelClosed, Producer, open_channels
from actors.testing import eventually
from leases import MemoryPayloads, MemoryStore
from tests._scale import scaled
from tests.actors.mq.channel._key_table import CHANNEL_KEYS
from tests.leases._etcd import EtcdServer
from tests.leases._recording import StoreLog

from .._clients import Process, Remote, SharedStores, consume, is_empty, keys_of
from .._steps import Steps, at_each_step

remote = pytest.mark.parametrize("shared", [*scaled([], ["fetched"]), "inline beside fetched"], indirect=True)
"""Makes the coordination store asynchronous, like a networked one."""


@remote
async def test_producers_of_one_client_share_transactions(shared: SharedStores, a: Process) -> None:
    log = StoreLog(shared.store)
    store = log.store(Remote(shared.store.client("many")), "many")  # type: ignore[arg-type]
    async with open_channels(store, payload=shared.payloads, inline=shared.inline) as kv:
        producers = [await kv.open_producer("frames") for _ in range(40)]
        log.calls.clear()

        async def put(name: int) -> None:
            for number in range(10):
                await producers[name].put(b"%d/%d" % (name, number))

        async with trio.open_nursery() as nursery:
            for name in range(40):
                nursery.start_soon(put, name)
        assert log.calls.count(("many", "commit")) < 60
        assert sum(producer.snapshot().put for producer in producers) == 400
        async with a.kv.consumer("frames") as frames:
            got = await consume(frames, 400)
        for name in range(40):
            own = [one for one in got if str(one).startswith(f"b'{name}/")]
            assert own == [b"%d/%d" % (name, number) for number in range(10)]


@remote
@pytest.mark.row("channels:A46")
@pytest.mark.system
async def test_capacity_is_exact_with_contention_and_crashes(shared: SharedStores, a: Process) -> None:
    taken: list[bytes] = []
    async with trio.open_nursery() as nursery:

        async def produce(process: Process, name: int, producer: Producer) -> None:
            with suppress(ChannelClosed):
                for number in range(400):
                    await producer.put(payload := b"%d/%s/%d" % (name, process.name.encode(), number))
                    taken.append(payload)

        processes = [await shared.process(str(number)) for number in range(6)]
        for process in processes:
            process.store.faults.rate("commit", "slow", 0.5, delay=(0.0, 0.01))
            process.store.faults.rate("commit", "lost_reply", 0.02)
            for name in range(4):
                nursery.start_soon(produce, process, name, await process.kv.open_producer("frames", capacity=3000))
        await trio.sleep(0.3)
        await processes[0].kill()
        await trio.sleep(60)
        channel = await a.kv.channel("frames")
        keys = keys_of(await a.kv.open_producer("frames"))
        assert any(CHANNEL_KEYS.find(key).layout.endswith("spare/{place}") for key in await shared.keys(keys.room))
        assert channel.messages == sum(sub.messages for sub in channel.subs) == 3000
        assert 3000 - 4 <= len(taken) <= 3000  # the killed client's last puts have unknown outcomes
        nursery.cancel_scope.cancel()
    async with a.kv.consumer("frames") as frames:
        got = {str(one) for one in await consume(frames, 3000, within=100)}
        assert len(got) == 3000
        assert {str(one) for one in taken} <= got
        assert await is_empty(frames)


@pytest.mark.parametrize("ends", ["the first", "the last"])
def test_closing_one_producer_loses_no_messages_of_others(ends: str) -> None:
    async def main(steps: Steps) -> None:
        store, payloads = MemoryStore(seed=0), MemoryPayloads(seed=0)
        client = Remote(store.client("a"))
        put: list[bytes] = []
        async with open_channels(client, payload=payloads) as kv, trio.open_nursery() as nursery:  # type: ignore[arg-type]
            producers = [await kv.open_producer("frames", capacity=100) for _ in range(3)]
            ending = producers[0 if ends == "the first" else -1]

            async def produce(name: int, producer: Producer) -> None:
                with suppress(ChannelClosed):
                    for number in range(3):
                        await producer.put(payload := b"%d/%d" % (name, number))
                        put.append(payload)

            steps.begin(lambda: nursery.start_soon(ending.aclose))
            with trio.fail_after(30):
                async with trio.open_nursery() as puts:
                    for name, producer in enumerate(producers):
                        puts.start_soon(produce, name, producer)
            steps.end()
            assert len(put) >= 6
            async with kv.consumer("frames") as frames:
                got = await consume(frames, len(put))
                assert sorted(map(str, got)) == sorted(map(str, put))
                assert await is_empty(frames)
            assert (await kv.channel("frames")).messages == 0

    assert at_each_step(main, stride=scaled(5, 1)) > 20


# -- etcd


@pytest.fixture(scope="module")
def etcd() -> Iterator[EtcdServer]:
    with EtcdServer("alternate", name="convoy") as server:
        yield server


@pytest.mark.row("channels:A46")
@pytest.mark.parametrize("capacity", scaled([10], [10, 2000]))
@pytest.mark.system
async def test_backpressure_on_etcd(etcd: EtcdServer, capacity: int) -> None:
    """Four clients with ten producers each overfill the channel before a consumer joins."""
    taken: list[bytes] = []
    each = capacity // 40 + 5

    async def produce(kv: ChannelClient, client: int, name: int) -> None:
        async with kv.producer("frames", capacity=capacity) as producer:
            for number in range(each):
                await producer.put(payload := b"%d/%d/%d" % (client, name, number))
                taken.append(payload)

    async def client(number: int) -> None:
        async with open_channels(etcd.url(str(capacity))) as kv, trio.open_nursery() as nursery:
            for name in range(10):
                nursery.start_soon(produce, kv, number, name)

    with trio.fail_after(100):
        async with (
            open_channels(etcd.url(str(capacity))) as kv,
            kv.producer("frames", capacity=capacity),
            trio.open_nursery() as nursery,
        ):
            for number in range(4):
                nursery.start_soon(client, number)
            await eventually(lambda: len(taken) >= capacity, within=60)
            await trio.sleep(1)
            assert len(taken) == (await kv.channel("frames")).messages == capacity
            async with kv.consumer("frames") as frames:
                got = await consume(frames, 40 * each, within=90)
                assert len({str(one) for one in got}) == 40 * each
                assert set(taken) <= set(got)
