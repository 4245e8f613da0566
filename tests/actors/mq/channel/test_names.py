"""Named channels: creation races, stale names and isolation."""

from typing import Literal

import pytest
import trio

from actors.mq import ChannelBroken, Consumer, Producer, open_channels
from actors.mq._channel._keys import name_key
from leases import NO_LEASE, StoreUnavailable
from leases.memory import FaultKind
from tests.leases._recording import Deleted, StoreLog, Written

from .._clients import Process, SharedStores, consume, keys_of, name_in, numbers, own_lease

FRAMES = name_key("default", "frames")


async def channels(shared: SharedStores) -> set[str]:
    """Return the ids of all channels that have a key."""
    return {key.split("/")[2] for key in await shared.keys("channels/")}


async def open_all(processes: list[Process], name: str = "frames") -> list[Producer]:
    """Open a producer in each process concurrently."""
    opened: list[Producer] = []

    async def open_(process: Process) -> None:
        opened.append(await process.kv.open_producer(name))

    async with trio.open_nursery() as nursery:
        for process in processes:
            nursery.start_soon(open_, process)
    return opened


# -- creation races


@pytest.mark.row("channels:A88")
async def test_concurrent_opens_create_one_channel(shared: SharedStores) -> None:
    """Compare-and-swap picks the creator, so no lock is needed."""
    processes = [await shared.process(f"p{number}") for number in range(8)]
    opened = await open_all(processes * 8)
    assert len(opened) == len({producer.member for producer in opened}) == 64
    assert len({producer.channel for producer in opened}) == 1
    assert await channels(shared) == {str(opened[0].channel)}
    await trio.sleep(2)
    meta = opened[0]._engine.membership.meta
    # The losers' leases are revoked.
    assert set(shared.store.state().leases) == {meta.shared_lease, *map(own_lease, opened)}
    assert " 1 leases, " in repr(shared.memory)


@pytest.mark.row("channels:A59")
@pytest.mark.row("channels:A88")
async def test_loser_of_a_creation_race_leaks_nothing(shared: SharedStores, a: Process) -> None:
    """Creation is one transaction, so the loser only has to revoke its unused leases."""
    log = StoreLog(shared.store)
    client = shared.store.client("b")
    async with open_channels(log.store(client, "b"), payload=shared.payloads, instance="b") as kv:
        client.faults.next("commit", "slow", delay=2)

        async def make() -> None:
            await trio.sleep(1)
            await a.kv.open_producer("frames")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(make)
            late = await kv.open_consumer("frames")
        assert log.calls.count(("b", "commit")) >= 2
        assert await channels(shared) == {str(late.channel)}
        assert await shared.keys("ids/") == ["ids/channels/default"]
        written = {write.key.split("/")[2] for write in log.writes if write.key.startswith("channels/")}
        assert written == {str(late.channel)}


@pytest.mark.row("channels:A60")
@pytest.mark.parametrize("fault", ["lost_reply", "late"])
async def test_creation_survives_a_lost_reply(shared: SharedStores, a: Process, fault: FaultKind) -> None:
    """The creator reads the outcome: it keeps the channel if it exists, and otherwise fences the request."""
    a.store.faults.next("commit", fault, delay=0.5)
    if fault == "late":
        with pytest.raises(Exception, match="unknown"):
            await a.kv.open_producer("frames", retention=90)
        await trio.sleep(2)
        assert await channels(shared) == set()
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(numbers(3))
        assert await consume(frames, 3) == numbers(3)
        assert await channels(shared) == {str(producer.channel)}


async def test_sole_consumer_whose_reply_is_lost_is_not_refused_by_its_own_record(a: Process, b: Process) -> None:
    async with a.kv.producer("frames", kind="mpsc") as producer:
        b.store.faults.next("commit", "lost_reply")
        async with b.kv.consumer("frames") as frames:
            await producer.put(b"0")
            assert await consume(frames, 1) == [b"0"]


@pytest.mark.row("channels:A60")
@pytest.mark.parametrize("how", ["error", "cancelled"])
async def test_unresolved_creation_does_not_delete_a_used_channel(
    shared: SharedStores, a: Process, b: Process, how: Literal["error", "cancelled"]
) -> None:
    a.store.faults.next("commit", "lost_reply", delay=2)
    a.store.faults.next("get", "slow")
    a.store.faults.next("get", "error" if how == "error" else "slow", delay=2)
    members: list[str] = []

    async def make() -> None:
        with trio.move_on_after(3 if how == "cancelled" else 10) as scope:
            with pytest.raises(StoreUnavailable if how == "error" else trio.Cancelled):
                await a.kv.open_producer("frames")
            await trio.lowlevel.checkpoint_if_cancelled()
        assert scope.cancelled_caught == (how == "cancelled")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(make)
        await trio.sleep(1)
        producer = await b.kv.open_producer("frames")
        await producer.put(b"0")
        members += [key.rpartition("/")[2] for key in await shared.keys(keys_of(producer).producer(""))]
    await trio.sleep(1000)
    assert len(members) == 2
    assert await shared.keys(keys_of(producer).producer("")) == [keys_of(producer).producer(producer.member)]
    async with a.kv.consumer("frames") as frames:
        await producer.put(b"1")
        assert await consume(frames, 2) == numbers(2)


@pytest.mark.row("channels:A89")
async def test_joining_writes_only_the_member_record(shared: SharedStores, a: Process) -> None:
    """Only the new member's record and claim are written."""
    await a.kv.open_producer("frames")
    log = StoreLog(shared.store)
    async with open_channels(log.store(shared.store.client("b"), "b"), payload=shared.payloads) as kv:
        producer = await kv.open_producer("frames")
        assert [write.key for write in log.writes] == [producer._engine.membership.key]
        reads = {"get", "range", "count", "status", "watch", "keep_alive"}
        assert [call for _, call in log.calls if call not in reads] == ["grant", "commit"]


# -- stale names


@pytest.mark.row("channels:A90")
async def test_stale_name_gets_one_new_channel(shared: SharedStores, a: Process, b: Process) -> None:
    async with a.kv.producer("frames", retention=90) as producer:
        await shared.store.delete(keys_of(producer).meta)
        opened = await open_all([a, b] * 8)
        (channel,) = {one.channel for one in opened}
        assert channel > producer.channel
        item = await shared.store.get(FRAMES)
        assert item is not None
        assert item.value == b"%d" % channel
        async with b.kv.consumer("frames") as frames:
            await opened[0].put(b"0")
            assert await consume(frames, 1) == [b"0"]


@pytest.mark.row("channels:A91")
async def test_stale_name_cleanup_keeps_a_reassigned_name(shared: SharedStores, a: Process, b: Process) -> None:
    """The name is reassigned after a client finds it stale but before the client deletes it."""
    old = await a.kv.open_producer("frames", retention=90)
    await shared.store.delete(keys_of(old).meta)
    b.store.faults.next("transact", "slow", delay=2)
    found: list[Consumer] = []

    async def join() -> None:
        found.append(await b.kv.open_consumer("frames"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(join)
        await trio.sleep(1)
        new = await a.kv.open_producer("frames")
        before = await shared.store.get(FRAMES)
    assert await shared.store.get(FRAMES) == before
    assert [frames.channel for frames in found] == [new.channel] != [old.channel]


@pytest.mark.row("channels:A92")
async def test_name_expires_with_its_channel(shared: SharedStores, a: Process, b: Process) -> None:
    """Opening never deletes a channel that has a member, even an idle one."""
    log = StoreLog(shared.store)
    producer = await a.kv.open_producer("frames")
    await producer.put(b"0")
    async with open_channels(log.store(shared.store.client("c"), "c"), payload=shared.payloads) as kv:
        for _ in range(5):
            await trio.sleep(1000)
            async with kv.producer("frames") as another:
                assert another.channel == producer.channel
        deleted = {write.key for write in log.writes if isinstance(write, Deleted)}
        assert deleted == {write.key for write in log.writes if isinstance(write, Written)}  # its own records
    async with b.kv.consumer("frames") as frames:
        assert await consume(frames, 1) == [b"0"]
    await a.stop()
    await trio.sleep(91)
    assert await shared.keys("names/") == await shared.keys("channels/") == []


@pytest.mark.row("channels:A93")
@pytest.mark.parametrize("value", [b"abc", b"", b"-1", b"1 2", b"\xff", b"9" * 5000])
async def test_corrupt_name_record_raises_and_is_kept(shared: SharedStores, a: Process, value: bytes) -> None:
    await shared.store.put(FRAMES, value, lease=NO_LEASE)
    for _ in range(2):
        for open_ in (a.kv.open_producer, a.kv.open_consumer):
            with pytest.raises(ChannelBroken) as broken:
                await open_("frames")
            assert "frames" in str(broken.value)
    item = await shared.store.get(FRAMES)
    assert item is not None
    assert item.value == value
    assert await channels(shared) == set()
    await a.kv.open_producer("others")
    await shared.store.delete(FRAMES)


# -- similar names

NAMES = ["x", "x_lock", "x/y", "x/", "/x", "x%2Fy", "X", " x", "", "x\n", "ж", "ж/ж", "..", "*", "1", "n" * 200]


@pytest.mark.row("channels:A94")
async def test_any_name_opens_a_distinct_channel(shared: SharedStores, a: Process, b: Process) -> None:
    producers = {name: await a.kv.open_producer(name) for name in NAMES}
    assert len({producer.channel for producer in producers.values()}) == len(NAMES)
    for name, producer in producers.items():
        await producer.put(name.encode())
    assert sorted(map(name_in, await shared.keys("names/"))) == sorted(NAMES)
    for name in NAMES:
        async with b.kv.consumer(name) as frames:
            assert await consume(frames, 1) == [name.encode()]
    for producer in producers.values():
        await producer.aclose()


@pytest.mark.row("channels:A94")
async def test_clusters_are_isolated(shared: SharedStores, a: Process) -> None:
    for cluster in ("test", "default/names", "names"):
        async with (
            open_channels(shared.store.client("b"), payload=shared.payloads, cluster=cluster) as other,
            a.kv.producer("frames") as ours,
            other.producer("frames") as theirs,
        ):
            await ours.put(b"ours")
            await theirs.put(b"theirs")
            async with a.kv.consumer("frames") as frames, other.consumer("frames") as others:
                assert await consume(frames, 1) == [b"ours"]
                assert await consume(others, 1) == [b"theirs"]
            assert [one.name for one in await other.channels()] == ["frames"]
            assert len(await a.kv.channels()) == 1
