"""The lease and deleter of every written key match `CHANNEL_KEYS`."""

from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Literal

import attrs
import pytest
import trio

from actors.mq import MPMC, MPSC, ChannelClient, Consumer, Producer, open_channels
from tests.actors.mq.channel._key_table import CHANNEL_KEYS, MEMBER, READY, SHARED
from tests.leases._key_tables import LEASE_KEYS
from tests.leases._recording import Deleted, StoreLog, Written

from .._clients import Process, SharedStores, consume, is_empty, keys_of, numbers, own_lease, take

TABLE = CHANNEL_KEYS.merged(LEASE_KEYS)

Kind = Literal["mpsc", "mpmc"]

kinds = pytest.mark.parametrize("kind", [MPSC, MPMC])

READY_KEY = "channels/{cluster}/{channel}/roster/ready/{member}"

WORK_SHARING = {rule.layout for rule in CHANNEL_KEYS.rules if "{moved}" in rule.layout or "/idle/" in rule.layout}


class Recorded:
    """Clients with one endpoint each, so that the write log identifies the writer."""

    def __init__(self, shared: SharedStores, stack: AsyncExitStack) -> None:
        self.log = StoreLog(shared.store)
        self.leases: dict[int, str] = {}
        self._shared = shared
        self._stack = stack

    async def client(self, name: str, role: str) -> ChannelClient:
        store = self.log.store(self._shared.store.client(name), name, role, "ChannelClient")
        return await self._stack.enter_async_context(
            open_channels(store, payload=self._shared.payloads, instance=name, inline=self._shared.inline)
        )

    def know(self, endpoint: Producer | Consumer) -> None:
        """Register the names of an endpoint's leases."""
        self.leases[endpoint._engine.membership.meta.shared_lease] = SHARED
        self.leases[own_lease(endpoint)] = MEMBER

    async def producer(self, name: str, kind: Kind | None = None) -> Producer:
        producer = await (await self.client(name, "Producer")).open_producer(
            "frames", kind=kind, retention=90, max_deliveries=1, max_dead_letters=1, dead_letter_policy="drop_newest"
        )
        self.know(producer)
        return producer

    async def consumer(self, name: str, *, dead_letters: bool = False, stall_after: float = 1800.0) -> Consumer:
        kv = await self.client(name, "Consumer")
        consumer = await kv.open_consumer("frames", dead_letters=dead_letters, stall_after=stall_after)
        self.know(consumer)
        return consumer

    async def check(self) -> None:
        """Assert that all writes match the table and that no key has leaked."""
        await trio.sleep(1)  # ready keys are deleted in the background
        for write in self.log.writes:  # the leases that no open endpoint shows
            if "/roster/ready/" in write.key:
                assert self.leases.setdefault(write.lease, READY) == READY
            elif write.by.name == "operator" and "/roster/producers/" in write.key:
                assert self.leases.setdefault(write.lease, MEMBER) == MEMBER
        assert self.log.violations(TABLE, left=await self.log.look(), leases=self.leases) == []

    def used(self) -> set[str]:
        """Return the layouts of all written keys."""
        return {TABLE.find(write.key).layout for write in self.log.writes if isinstance(write, Written)}


@asynccontextmanager
async def recorded(shared: SharedStores) -> AsyncGenerator[Recorded]:
    async with AsyncExitStack() as stack:
        yield Recorded(shared, stack)


@kinds
@pytest.mark.parametrize("shared", ["inline", "fetched"], indirect=True)
@pytest.mark.row("channels:B3")
async def test_key_leases_and_deleters_match_the_table(shared: SharedStores, kind: Kind) -> None:
    """The scenario covers every role, every message outcome and cleanup."""
    async with recorded(shared) as clients:
        producer = await clients.producer("p", kind)
        frames = await clients.consumer("c")
        await producer.put_many([*numbers(5), b"x" * 5000])
        for message in await take(frames, 5):
            await (message.nack() if message.payload in (b"0", b"1") else message.ack())
        await producer.set_weight(3)
        await (await clients.client("operator", "Producer")).configure("frames", capacity=1000)
        reader = await clients.consumer("d", dead_letters=True)
        assert await consume(reader, 1) == [b"0"]
        if kind == "mpmc":
            another = await clients.consumer("e")
            await trio.sleep(1)
            await producer.put_many(numbers(10))
            assert len(await consume(another, 5)) == 5
            await another.aclose()
            await trio.sleep(100)  # its surplus sub-channel is removed
            assert len(await shared.keys(keys_of(frames).sub(""))) == 1
        later = await clients.producer("q")
        await later.put(b"q")
        await later.aclose()
        assert await consume(frames, 1) == [b"x" * 5000]
        while not await is_empty(frames):
            await consume(frames, 1)
        await trio.sleep(100)  # the departed producer is cleaned up
        for endpoint in (frames, reader, producer):
            await endpoint.aclose()
        await clients.check()
        spare = "channels/{cluster}/{channel}/room/spare/{place}"  # only under contention; see test_group_commit.py
        readers = "channels/{cluster}/{channel}/roster/readers/{lease}"  # only on SQLite
        layouts = {rule.layout for rule in CHANNEL_KEYS.rules} | {"ids/{name...}"}
        unused = (
            {spare, readers, "channels/{cluster}/{channel}/copy"}
            | WORK_SHARING
            | (set() if kind == "mpmc" else {READY_KEY})
        )
        assert clients.used() | unused == layouts


@pytest.mark.row("channels:B3")
async def test_table_covers_repair_and_eviction(shared: SharedStores, a: Process) -> None:
    async with recorded(shared) as clients:
        producer = await clients.producer("p")
        stuck = await clients.consumer("c")
        await producer.put_many(numbers(3))
        idle = await clients.consumer("d", stall_after=60)
        assert await consume(idle, 3, within=100) == numbers(3)
        await idle.flush()
        assert clients.used() >= WORK_SHARING
        await shared.store.delete(keys_of(producer).meta)
        anew = await clients.producer("q")  # it finds a name without a channel
        assert anew.channel != producer.channel
        await shared.memory.revoke(anew._engine.membership.meta.payload_lease)
        await anew.aclose()
        again = await clients.consumer("e")  # it finds a channel without payloads
        assert again.channel == anew.channel
        for endpoint in (producer, stuck, idle, again):
            await endpoint.aclose()
        await clients.check()


# -- closing


@attrs.frozen
class CloseEffects:
    """The store calls and key deletions of one close."""

    calls: tuple[str, ...]
    deleted: tuple[tuple[str, str], ...]


async def close_effects(clients: Recorded, name: str, endpoint: Producer | Consumer) -> CloseEffects:
    calls, writes = len(clients.log.calls), len(clients.log.writes)
    await endpoint.aclose()
    done = tuple(call for party, call in clients.log.calls[calls:] if party == name)
    gone = [write for write in clients.log.writes[writes:] if isinstance(write, Deleted)]
    gone = [write for write in gone if TABLE.find(write.key).layout != READY_KEY]  # deleted in the background
    return CloseEffects(done, tuple(sorted((write.call, TABLE.find(write.key).layout) for write in gone)))


@pytest.mark.row("channels:B4")
async def test_all_channel_kinds_close_with_the_same_store_calls(shared: SharedStores) -> None:
    """One call removes the member's record and claim, and leaves the channel's keys unchanged."""
    endings: dict[tuple[str, str], CloseEffects] = {}
    root = "channels/{cluster}/{channel}/roster"
    for kind in (MPSC, MPMC):
        async with recorded(shared) as clients:
            keeper = await clients.producer("keeper", kind)
            producer, frames = await clients.producer("p", kind), await clients.consumer("c")
            await producer.put_many(numbers(3))
            await consume(frames, 3)
            await frames.flush()
            await trio.sleep(1)
            left = {item.key for item in await clients.log.look()}
            endings[kind, "producer"] = await close_effects(clients, "p", producer)
            endings[kind, "consumer"] = await close_effects(clients, "c", frames)
            keys = keys_of(keeper)
            gone = left - {item.key for item in await clients.log.look()} - {keys.ready(frames.member)}
            assert gone == {keys.producer(producer.member), keys.consumer(frames.member), keys.owner("1")}
            await keeper.aclose()
            await trio.sleep(100)
    for kind in (MPSC, MPMC):
        assert endings[kind, "producer"].calls.count("revoke") == 1
        assert endings[kind, "producer"].deleted == (("revoke", f"{root}/producers/{{lease}}"),)
        consumer = endings[kind, "consumer"]
        assert "commit" not in consumer.calls[consumer.calls.index("revoke") :]
        assert consumer.calls.count("revoke") == 1
        assert consumer.deleted == (
            ("revoke", f"{root}/consumers/{{lease}}"),
            ("revoke", f"{root}/owners/{{sub}}"),
        )


@pytest.mark.row("channels:B4")
@pytest.mark.parametrize("kind", [Producer, Consumer, ChannelClient])
def test_endpoints_share_one_close_implementation(kind: type) -> None:
    verbs = ("close", "stop", "shut", "leave", "detach", "release", "abandon")
    named = {name for name in dir(kind) if not name.startswith("_") and any(verb in name for verb in verbs)}
    assert named - {"is_closed"} == {"aclose"}
