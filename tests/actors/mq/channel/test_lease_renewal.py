"""The leases that a member renews, with and without `keep_shared_leases`."""

import gc

import pytest
import trio

from actors.mq import MPSC, ChannelBroken, ChannelClosed, ChannelNotFound, Consumer, Producer, open_channels
from leases import MemoryPayloads, StoreUnavailable
from tests._scale import scaled
from tests.leases._recording import Deleted, StoreLog, Written

from .._clients import Process, SharedStores, consume, keys_of, lease_of_payloads, numbers, own_lease

FOR_LONG = scaled(400.0, 4000.0)
"""Seconds; longer than the TTL of any channel lease."""

roles = pytest.mark.parametrize("role", ["producer", "consumer", "reader"])


async def open_(
    process: Process, role: str, channel: str | int = "frames", *, keep: bool = True, retention: int | None = None
) -> Producer | Consumer:
    if role == "producer":
        return await process.kv.open_producer(channel, keep_shared_leases=keep, retention=retention)
    return await process.kv.open_consumer(
        channel, dead_letters=role == "reader", keep_shared_leases=keep, retention=retention
    )


def kept_by(process: Process) -> dict[int, tuple[int, tuple[str, ...]]]:
    """Return the leases that a process renews, with their handle counts and labels."""
    snapshot = process.kv.stores.manager.snapshot()
    return {lease.lease_id: (lease.contributions, lease.labels) for lease in snapshot.leases}


def leases_of(*endpoints: Producer | Consumer, keep: bool = True) -> dict[int, tuple[int, tuple[str, ...]]]:
    """Return the expected `kept_by` result for these endpoints of one channel."""
    meta, channel = endpoints[0]._engine.membership.meta, endpoints[0].channel
    kept = {own_lease(one): (1, (f"{one._engine.membership.role} of channel {channel}",)) for one in endpoints}
    if keep:
        kept[meta.shared_lease] = len(endpoints), (f"channel {channel}",)
        kept[meta.payload_lease] = len(endpoints), (f"payloads of channel {channel}",)
    return kept


# -- renewal


@roles
@pytest.mark.row("channels:B2")
@pytest.mark.row("channels:B5")
async def test_members_renew_the_shared_leases(a: Process, b: Process, role: str) -> None:
    """Creators and joiners renew the leases for as long as their handles are open."""
    maker = await open_(a, role)
    assert kept_by(a) == leases_of(maker)
    joined = [await b.kv.open_producer("frames"), await b.kv.open_consumer(maker.channel)]
    assert kept_by(b) == leases_of(*joined)
    await joined.pop().aclose()
    assert kept_by(b) == leases_of(*joined)
    joined.clear()
    gc.collect()
    await trio.sleep(0.1)
    assert kept_by(b) == {}
    await maker.aclose()
    assert kept_by(a) == {}


@roles
@pytest.mark.row("channels:B5")
async def test_keep_shared_leases_false_renews_only_the_member_lease(a: Process, b: Process, role: str) -> None:
    async with a.kv.producer("frames"):
        guest = await open_(b, role, keep=False)
        assert kept_by(b) == leases_of(guest, keep=False)
        await guest.aclose()
        assert kept_by(b) == {}


@pytest.mark.row("channels:A53")
@pytest.mark.row("channels:A92")
@pytest.mark.row("channels:B5")
@pytest.mark.parametrize("has_put", [False, True], ids=["idle", "in use"])
@roles
async def test_any_member_keeps_the_channel_alive(
    shared: SharedStores, a: Process, b: Process, role: str, has_put: bool
) -> None:
    """The channel outlives its creator and the TTL of its leases."""
    maker = await a.kv.open_producer("frames", retention=90)
    await maker.put_many([b"x" * 5000, *numbers(3)])
    joined = await open_(b, role)
    if has_put:
        await b.kv.stores.payloads.usage(lease_of_payloads(joined))
        async with b.kv.producer("frames") as another:
            await another.put(b"y" * 5000)
    await a.stop()
    await trio.sleep(FOR_LONG)
    c = await shared.process("c")
    if role == "consumer":
        await joined.aclose()
    async with c.kv.consumer("frames") as frames:
        assert frames.channel == maker.channel
        expected = [b"x" * 5000, *numbers(3), *([b"y" * 5000] if has_put else [])]
        assert sorted(map(str, await consume(frames, len(expected)))) == sorted(map(str, expected))


@roles
@pytest.mark.row("channels:B5")
async def test_channel_expires_if_no_member_renews_it(shared: SharedStores, a: Process, b: Process, role: str) -> None:
    """Blocked gets and puts raise."""
    maker = await a.kv.open_producer("frames", ttl=60, retention=60)
    await maker.put_many([b"x" * 5000] * 3)
    guest = await open_(b, role, keep=False)
    await trio.sleep(FOR_LONG)
    assert await shared.store.get(keys_of(maker).meta) is not None
    await a.stop()
    start = trio.current_time()
    with pytest.raises(ChannelClosed) as closed:
        if role == "producer":
            while True:
                await guest.put(b"y")
                await trio.sleep(1)
        else:
            while True:
                await (await guest.get()).ack()
    assert "has ended" in closed.value.reason
    assert 39 <= trio.current_time() - start <= 62  # the last renewal was up to TTL / 3 earlier
    with pytest.raises(ChannelNotFound):
        await b.kv.open_producer(maker.channel)
    await trio.sleep(21)  # the payload lease expires
    assert (await shared.memory.usage(lease_of_payloads(maker))).count == 0


# -- joining


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.row("channels:A51")
@pytest.mark.parametrize("role", ["producer", "consumer"])
async def test_member_lease_is_granted_last(shared: SharedStores, a: Process, role: str) -> None:
    """A slow payload store therefore uses none of its TTL."""
    shared.faulty.delay("grant", seconds=20)
    endpoint = await open_(a, role, retention=90)
    meta = endpoint._engine.membership.meta
    assert trio.current_time() == pytest.approx(20, abs=0.1)
    assert (await shared.store.time_to_live(own_lease(endpoint))).remaining == pytest.approx(90, abs=0.1)
    for lease, store in ((meta.shared_lease, shared.store), (meta.payload_lease, shared.memory)):
        assert (await store.time_to_live(lease)).ttl == 90
    item = await shared.store.get(endpoint._engine.membership.key)
    assert item is not None
    assert item.lease == own_lease(endpoint)


@pytest.mark.row("channels:A52")
@pytest.mark.row("channels:B6")
@pytest.mark.parametrize("gone", ["shared", "payload"])
async def test_expiry_during_join_raises_a_channel_error(
    shared: SharedStores, a: Process, b: Process, gone: str
) -> None:
    """The lease is checked before any key is bound to it, and nothing leaks."""
    maker = await a.kv.open_producer("frames", retention=90)
    meta = maker._engine.membership.meta
    before = shared.store.state()
    if gone == "payload":
        await shared.memory.revoke(meta.payload_lease)
        async with b.kv.consumer(maker.channel):  # restores the payload lease
            assert (await shared.memory.time_to_live(meta.payload_lease)).ttl == meta.ttl
        assert shared.store.state().leases == before.leases
    else:
        b.store.faults.next("keep_alive", "slow", delay=2)

        async def end() -> None:
            await trio.sleep(1)
            await shared.store.revoke(meta.shared_lease)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(end)
            with pytest.raises(ChannelNotFound):
                await b.kv.open_consumer(maker.channel)
        assert await shared.keys(f"{keys_of(maker).roster}consumers/") == []
    assert kept_by(b) == {}
    assert len(b.kv.children) == 0


@pytest.mark.row("channels:B6")
async def test_join_with_the_wrong_payload_store_raises(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as maker:
        before = shared.store.state()
        async with open_channels(shared.store.client("b"), payload=MemoryPayloads()) as other:
            with pytest.raises(ChannelBroken) as broken:
                await other.open_consumer("frames")
            assert maker._engine.membership.meta.payload_store in broken.value.problem
            assert other.stores.manager.snapshot().handles == 0
        assert shared.store.state() == before


# -- claims


@pytest.mark.parametrize("kind", ["mpmc", "mpsc"])
@pytest.mark.row("channels:B6")
async def test_claim_and_consumer_record_are_deleted_atomically(
    shared: SharedStores, a: Process, b: Process, kind: str
) -> None:
    """Both keys are bound to the member lease."""
    async with a.kv.producer("frames", kind=MPSC if kind == "mpsc" else None) as producer:
        frames = await b.kv.open_consumer("frames")
        await producer.put(b"0")
        assert await consume(frames, 1) == [b"0"]
        keys = keys_of(frames)
        pair = [await shared.store.get(key) for key in (keys.consumer(frames.member), keys.owner("1"))]
        assert [item and item.lease for item in pair] == [own_lease(frames)] * 2
        async with shared.store.watch(keys.roster, after=shared.store.state().revision) as changes:
            await b.kill()
            with trio.fail_after(91):
                gone = await changes.receive()
        assert sorted(change.key for change in gone.changes) == sorted(item.key for item in pair if item)


@roles
@pytest.mark.row("channels:B12")
async def test_leases_are_not_recreated_under_a_live_member(shared: SharedStores, role: str) -> None:
    """Members of a channel that has ended close. They do not create an empty one in its place."""
    log = StoreLog(shared.store)
    a = await shared.process("a")
    maker = await a.kv.open_producer("frames", retention=90)
    async with open_channels(log.store(shared.store.client("b"), "b"), payload=shared.payloads) as kv:
        member = (
            await kv.open_producer("frames")
            if role == "producer"
            else await kv.open_consumer("frames", dead_letters=role == "reader")
        )
        calls = len(log.calls)
        await shared.store.revoke(maker._engine.membership.meta.shared_lease)
        with trio.fail_after(91), pytest.raises(ChannelClosed):
            if role == "producer":
                while True:
                    await member.put(b"x" * 5000)
            await member.get()
        await trio.sleep(200)
        assert ("b", "grant") not in log.calls[calls:]
        made = [write.key for write in log.writes if isinstance(write, Written) and write.key.endswith("/meta")]
        assert made == []
        assert [write.key for write in log.writes if isinstance(write, Deleted)] != []  # it has left
    await maker.aclose()


@pytest.mark.row("channels:B12")
async def test_join_fails_if_a_lease_cannot_be_renewed(shared: SharedStores, a: Process, b: Process) -> None:
    """Unlike closing, opening raises store errors."""
    async with a.kv.producer("frames"):
        before = shared.store.state()
        b.store.faults.next("keep_alive", "error", times=100)
        with pytest.raises(StoreUnavailable):
            await b.kv.open_consumer("frames")
        assert kept_by(b) == {}
        assert shared.store.state() == before
        b.store.faults.clear()
        async with b.kv.consumer("frames"):
            pass
