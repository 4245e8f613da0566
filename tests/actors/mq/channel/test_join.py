"""Creating and joining channels, and cleanup after crashed members."""

from typing import Any

import pytest
import trio
import trio.testing

from actors.mq import (
    MPMC,
    MPSC,
    ChannelBroken,
    ChannelClosed,
    ChannelDiffers,
    ChannelNotFound,
    ChannelSettings,
    ConsumerPresent,
    Producer,
    SettingRefused,
    open_channels,
)
from leases import MemoryPayloads, MemoryStore, StoreClosed, StoreError, StoreLimits

from .._clients import (
    Process,
    SharedStores,
    all_payload_modes,
    consume,
    is_empty,
    keys_of,
    lease_of_payloads,
    numbers,
    own_lease,
    take,
)

# -- creation


@pytest.mark.row("channels:A1")
async def test_new_channel_binds_all_keys_to_leases(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames", ttl=60, retention=60) as producer:
        attachment = producer._engine.membership
        leases = {attachment.meta.shared_lease, own_lease(producer)}
        assert set(shared.store.state().leases) == leases
        assert (await shared.memory.time_to_live(attachment.meta.payload_lease)).ttl == 60
        items = (await shared.store.range("")).items
        assert {item.lease for item in items if not item.key.startswith("ids/")} == leases
        assert len({item.create_revision for item in items if item.lease}) == 1  # creation is atomic


@pytest.mark.row("channels:A1")
async def test_crash_during_creation_leaves_no_keys(shared: SharedStores) -> None:
    """The client is partitioned before each of its store calls in turn."""
    for calls in range(100):
        process = await shared.process(f"maker {calls}")
        process.store.faults.next("any", "slow", times=calls)
        process.store.faults.next("any", "partition", delay=1e9)
        opened: list[Producer] = []
        with trio.move_on_after(1):
            try:
                opened.append(await process.kv.open_producer("frames", retention=90))
            except StoreError:
                pass
        keys = [key for key in await shared.keys() if not key.startswith("ids/")]
        assert len(keys) in (0, 4)  # all or none of: name, settings, sub-channel, producer
        await process.kill()
        await trio.sleep(91)
        assert [key for key in await shared.keys() if not key.startswith("ids/")] == []
        assert shared.store.state().leases == ()
        if opened:
            assert keys
            break
    assert calls > 3


@pytest.mark.row("channels:A2")
async def test_join_by_id(a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer(producer.channel) as frames:
        assert frames.channel == producer.channel
        assert own_lease(frames) != own_lease(producer)
        await producer.put(b"0")
        assert await consume(frames, 1) == [b"0"]
        async with b.kv.producer(producer.channel) as other:
            await other.put(b"1")
            assert await consume(frames, 1) == [b"1"]


@pytest.mark.row("channels:A3")
async def test_join_by_unknown_id_raises(shared: SharedStores, a: Process) -> None:
    before = shared.store.state()
    for open_ in (a.kv.open_producer, a.kv.open_consumer):
        with pytest.raises(ChannelNotFound) as caught:
            await open_(999)
        assert caught.value.channel == "999"
    assert shared.store.state() == before
    assert len(a.kv.children) == 0


@pytest.mark.row("channels:A4")
@pytest.mark.parametrize("by", ["id", "name"])
async def test_channel_deletion_during_join_leaves_no_member(
    shared: SharedStores, a: Process, b: Process, by: str
) -> None:
    async with a.kv.producer("frames", retention=90) as producer:
        leases = set(shared.store.state().leases)
        b.store.faults.next("commit", "slow", delay=5)
        found: list[object] = []

        async def join() -> None:
            try:
                found.append(await b.kv.open_consumer(producer.channel if by == "id" else "frames"))
            except ChannelNotFound as error:
                found.append(error)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(join)
            await trio.sleep(1)
            await shared.store.delete(keys_of(producer).meta)
        await trio.sleep(1)
        (outcome,) = found
        if by == "id":
            assert isinstance(outcome, ChannelNotFound)
            assert set(shared.store.state().leases) == leases
        else:
            assert getattr(outcome, "channel", None) not in (None, producer.channel)
        assert await shared.keys(f"{keys_of(producer).roster}consumers/") == []


# -- settings


@pytest.mark.row("channels:A5")
async def test_conflicting_settings_raise_channel_differs(shared: SharedStores, a: Process, b: Process) -> None:
    there = {"kind": MPSC, "ttl": 60, "capacity": 5, "capacity_bytes": 100, "scope": "channel", "max_deliveries": 3}
    there |= {"max_dead_letters": 7, "dead_letter_policy": "drop_newest"}
    asked = {"kind": MPMC, "ttl": 61, "capacity": 6, "capacity_bytes": 99, "scope": "sub-channel", "max_deliveries": 4}
    asked |= {"max_dead_letters": 8, "dead_letter_policy": "drop_oldest"}
    found: Any = there
    async with a.kv.producer("frames", **found) as producer:
        before = shared.store.state()
        for setting, value in asked.items():
            other: Any = {setting: value}
            with pytest.raises(ChannelDiffers) as caught:
                await b.kv.open_producer("frames", **other)
            error = caught.value
            assert (error.setting, error.asked, error.found) == (setting, value, there[setting])
        assert shared.store.state() == before
        async with b.kv.producer("frames", **found), b.kv.producer("frames") as same:
            assert same._engine.membership.meta == producer._engine.membership.meta


@pytest.mark.row("channels:A109")
@pytest.mark.parametrize(
    ("setting", "value"),
    [
        ("ttl", 4), ("ttl", True), ("ttl", 60.0), ("ttl", "60"), ("capacity", 0), ("capacity", False),
        ("capacity_bytes", 0), ("max_deliveries", 0), ("max_dead_letters", 0), ("dead_letter_policy", "wait"),
        ("kind", "spmc"), ("scope", "all"), ("capcity", 5),
    ],
)  # fmt: skip
async def test_invalid_setting_error_names_the_setting(
    autojump_clock: trio.testing.MockClock, setting: str, value: object
) -> None:
    store = MemoryStore(limits=StoreLimits(min_ttl=5))
    given: Any = {"ttl": 60, setting: value}
    copy = dict(given)
    async with open_channels(store) as kv:
        before = store.state()
        for open_ in (kv.open_producer, kv.open_consumer):
            with pytest.raises(SettingRefused) as caught:
                await open_("frames", **given)
            assert (caught.value.setting, caught.value.value) == (setting, value)
        assert given == copy
        assert store.state() == before


@pytest.mark.row("channels:A109")
async def test_producer_and_consumer_options_are_validated(a: Process) -> None:
    for producers in ({"weight": 0}, {"weight": -1}, {"weight": True}, {"weight": 1.5}):
        given: Any = producers
        with pytest.raises(SettingRefused) as caught:
            await a.kv.open_producer("frames", **given)
        assert caught.value.setting == "weight"
    for setting, value in (
        ("prefetch", -1), ("window", 0), ("window", True), ("ack_within", 0), ("ack_within", float("nan")),
        ("stall_after", -1.0), ("delivery", "exactly-once"),
    ):  # fmt: skip
        given = {setting: value}
        with pytest.raises(SettingRefused) as caught:
            await a.kv.open_consumer("frames", **given)
        assert caught.value.setting == setting
    assert len(a.kv.children) == 0


@pytest.mark.row("channels:A109")
def test_settings_mapping_is_not_modified() -> None:
    given = {"ttl": 60, "kind": MPSC}
    assert ChannelSettings.of(given) == ChannelSettings(ttl=60, kind=MPSC)
    assert given == {"ttl": 60, "kind": MPSC}


# -- refused joins


@pytest.mark.row("channels:A10")
async def test_mpsc_refuses_a_second_consumer(a: Process, b: Process) -> None:
    async with a.kv.producer("frames", kind=MPSC) as producer:
        async with a.kv.consumer("frames") as frames:
            for channel in ("frames", producer.channel):
                with pytest.raises(ConsumerPresent) as caught:
                    await b.kv.open_consumer(channel)
                assert caught.value.instance == "a"
            await producer.put(b"0")
            assert await consume(frames, 1) == [b"0"]
            async with a.kv.consumer("frames", dead_letters=True):
                with pytest.raises(ConsumerPresent):
                    await b.kv.open_consumer("frames", dead_letters=True)
        async with b.kv.consumer("frames") as frames:
            await producer.put(b"1")
            assert await consume(frames, 1) == [b"1"]


@pytest.mark.row("channels:A110")
async def test_unusable_store_is_refused(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as producer:
        closed = shared.store.client("closed")
        await closed.aclose()
        async with open_channels(closed, payload=shared.payloads) as kv:
            with pytest.raises(StoreClosed):
                await kv.open_producer("frames")
        async with open_channels(shared.store.client("b"), payload=MemoryPayloads()) as kv:
            with pytest.raises(ChannelBroken) as caught:  # the wrong payload store
                await kv.open_consumer("frames")
            assert producer._engine.membership.meta.payload_store in caught.value.problem


# -- expiry


@pytest.mark.row("channels:A6")
@pytest.mark.parametrize("role", ["producer", "consumer"])
async def test_dead_member_is_removed_when_its_lease_expires(
    shared: SharedStores, a: Process, b: Process, role: str
) -> None:
    async with b.kv.producer("frames"):
        member = await (a.kv.open_producer("frames") if role == "producer" else a.kv.open_consumer("frames"))
        keys = keys_of(member)
        record = keys.producer(member.member) if role == "producer" else keys.consumer(member.member)
        item = await shared.store.get(record)
        assert item is not None
        assert item.lease == own_lease(member)
        await a.kill()
        start = trio.current_time()
        while await shared.store.get(record) is not None:  # noqa: ASYNC110 (nobody tells when)
            await trio.sleep(1)
        assert trio.current_time() - start <= 91


@all_payload_modes
@pytest.mark.row("channels:A7")
async def test_weight_applies_after_the_producer_leaves(shared: SharedStores, a: Process, b: Process) -> None:
    heavy = await a.kv.open_producer("frames", weight=3)
    async with b.kv.producer("frames") as light:
        await heavy.put_many([b"heavy"] * 300)
        await light.put_many([b"light"] * 300)
        await a.kill()
        await trio.sleep(91)
        assert await shared.store.get(keys_of(heavy).producer(heavy.member)) is None
        async with b.kv.consumer("frames") as frames:
            got = await consume(frames, 200)
            assert got.count(b"heavy") == pytest.approx(150, abs=1)


@all_payload_modes
@pytest.mark.row("channels:A50")
async def test_unused_channel_expires(shared: SharedStores, a: Process, b: Process) -> None:
    producer, frames = await a.kv.open_producer("frames", ttl=60, retention=60), await b.kv.open_consumer("frames")
    await producer.put_many([b"x" * 5000] * 20)
    held = await take(frames, 5)
    await held[0].ack()
    lease = lease_of_payloads(producer)
    await a.kill()
    await trio.sleep(100)
    assert (await shared.memory.usage(lease)).count == 19  # one member remains
    await b.kill()
    await trio.sleep(62)
    assert await shared.keys("channels/") == await shared.keys("names/") == []
    assert (await shared.memory.usage(lease)).count == 0
    assert " 0 leases, 0 of " in repr(shared.memory)
    again = await shared.process("c")
    async with again.kv.consumer("frames") as frames:
        assert frames.channel != producer.channel
        assert await is_empty(frames)


# -- leases that expire at different times


@all_payload_modes
@pytest.mark.row("channels:A120")
async def test_lost_payloads_dead_letter_only_their_own_messages(shared: SharedStores, a: Process, b: Process) -> None:
    producer, frames = await a.kv.open_producer("frames"), await a.kv.open_consumer("frames")
    await producer.put_many([b"x" * 5000] * 3)
    await shared.memory.revoke(lease_of_payloads(producer))
    async with b.kv.producer("frames") as second:
        assert second.channel == producer.channel
        await second.put(b"y" * 5000)
    assert await consume(frames, 1) == [b"y" * 5000]
    assert await is_empty(frames)
    assert (await a.kv.channel("frames")).dead_letters.messages == 3


@all_payload_modes
@pytest.mark.row("channels:A120")
async def test_channel_expiring_before_its_payloads_raises(shared: SharedStores, a: Process, b: Process) -> None:
    producer, frames = await a.kv.open_producer("frames", retention=90), await a.kv.open_consumer("frames")
    await producer.put_many(numbers(3))
    await shared.store.revoke(producer._engine.membership.meta.shared_lease)
    with trio.fail_after(60):
        with pytest.raises(ChannelClosed):
            await producer.put(b"3")
        with pytest.raises(ChannelClosed):
            while True:
                await frames.get()
        with pytest.raises(ChannelNotFound):
            await b.kv.open_consumer(producer.channel)
        async with b.kv.producer("frames") as anew, b.kv.consumer("frames") as others:
            assert anew.channel != producer.channel
            assert await is_empty(others)
