"""Store outages and abandoned channels, before and after the TTL."""

import logging
from collections import Counter

import pytest
import trio

from actors.mq import DeliveryEnded
from leases.memory import FaultKind

from ._clients import Process, SharedStores, consume, is_empty, keys_of, lease_of_payloads, numbers, own_lease, take

TTL = 90


@pytest.mark.parametrize("shared", ["inline", "fetched"], indirect=True)
async def test_members_survive_an_outage_shorter_than_the_ttl(shared: SharedStores, a: Process, b: Process) -> None:
    """Leases, members and claims are kept, and pending puts and acks are written once afterward."""
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames, b.kv.producer("frames") as other:
        await producer.put_many(numbers(4))
        held = await take(frames, 2)

        async def state():
            """Return the member list and the leases, without the ready lease, which does not outlast the outage."""
            items = (await shared.store.range(keys_of(frames).roster)).items
            ready = {item.lease for item in items if item.key == keys_of(frames).ready(frames.member)}
            return [item for item in items if item.lease not in ready], set(shared.store.state().leases) - ready

        before = await state()
        a.store.partition()
        await held[0].ack()
        async with trio.open_nursery() as nursery:
            for payload in numbers(3, 4):
                nursery.start_soon(producer.put, payload)
                await trio.sleep(10)
            await other.put(b"7")
            a.store.heal()
        got = [held[1].payload]
        await held[1].ack()
        got += await consume(frames, 6, within=30)
        assert Counter(got) == Counter(numbers(8)[1:])
        assert await is_empty(frames)
        assert await state() == before


@pytest.mark.parametrize("shared", ["inline", "fetched"], indirect=True)
async def test_outage_longer_than_the_ttl_fences_members(shared: SharedStores, a: Process, b: Process) -> None:
    """Others take over from partitioned members, whose deliveries end. Those then rejoin with new leases."""
    producer, frames = await a.kv.open_producer("frames"), await a.kv.open_consumer("frames")
    keeper, leases = await b.kv.open_producer("frames"), {own_lease(producer), own_lease(frames)}
    await producer.put_many(numbers(4))
    held = await take(frames, 2)
    a.store.partition()
    async with b.kv.consumer("frames") as others:
        assert await consume(others, 4, within=2 * TTL) == numbers(4)
        assert not any(message.is_in_flight for message in held)
        a.store.heal()
        await trio.sleep(TTL)
        for message in held:
            with pytest.raises(DeliveryEnded):
                await message.ack()
        assert await is_empty(others)
    assert leases.isdisjoint(shared.store.state().leases)
    await producer.put(b"again")
    assert await consume(frames, 1) == [b"again"]
    await keeper.aclose()


async def test_abandoned_channel_expires_in_both_stores(shared: SharedStores, a: Process, b: Process) -> None:
    """Only the id counter remains, so ids are never reused."""
    producer, frames = await a.kv.open_producer("frames", retention=TTL), await b.kv.open_consumer("frames")
    await producer.put_many([b"x" * 5000] * 5)
    (await take(frames, 1))[0].extend()
    await a.kill()
    await b.kill()
    await trio.sleep(TTL + 1)
    assert await shared.keys() == ["ids/channels/default"]
    assert shared.store.state().leases == ()
    assert (await shared.memory.usage(lease_of_payloads(producer))).count == 0
    c = await shared.process("c")
    async with c.kv.producer("frames") as anew:
        assert anew.channel > producer.channel


@pytest.mark.parametrize("role", ["producer", "consumer"])
async def test_join_just_before_expiry_keeps_all_messages(
    shared: SharedStores, a: Process, b: Process, role: str
) -> None:
    """All members are dead, and the channel's leases have one second left."""
    producer = await a.kv.open_producer("frames")
    await producer.put_many([b"x" * 5000, *numbers(3)])
    await a.kill()
    meta = producer._engine.membership.meta
    left = [
        (await shared.store.time_to_live(meta.shared_lease)).remaining,
        (await shared.memory.time_to_live(meta.payload_lease)).remaining,
    ]
    await trio.sleep(min(left) - 1)
    joined = await (b.kv.open_producer("frames") if role == "producer" else b.kv.open_consumer("frames"))
    assert joined.channel == producer.channel
    await trio.sleep(1000)
    c = await shared.process("c")
    if role == "consumer":
        await joined.aclose()
    async with c.kv.consumer("frames") as frames:
        assert await consume(frames, 4) == [b"x" * 5000, *numbers(3)]


@pytest.mark.row("channels:B12")
@pytest.mark.parametrize("role", ["producer", "consumer"])
@pytest.mark.parametrize("fault", ["error", "lost_reply", "lost_request"])
async def test_failed_leave_logs_one_warning(
    shared: SharedStores, a: Process, b: Process, role: str, fault: FaultKind, caplog: pytest.LogCaptureFixture
) -> None:
    """There is one attempt and no exception. The record and the claim expire with the lease."""
    async with b.kv.producer("frames"):
        endpoint = await (a.kv.open_producer("frames") if role == "producer" else a.kv.open_consumer("frames"))
        own, key = own_lease(endpoint), endpoint._engine.membership.key
        a.store.faults.next("revoke", fault)
        injected = len(a.store.faults.injected)
        with caplog.at_level(logging.WARNING, logger="tenure.mq"):
            await endpoint.aclose()
        assert endpoint.is_closed
        assert len(a.store.faults.injected) == injected + 1
        (warning,) = [entry for entry in caplog.records if entry.name == "tenure.mq"]
        assert key in warning.getMessage()
        assert a.kv.stores.manager.snapshot().handles == 0
        assert (await shared.store.get(key) is None) == (fault == "lost_reply")
        await trio.sleep(TTL + 1)
        assert [item.key for item in (await shared.store.range("")).items if item.lease == own] == []
        assert await shared.store.get(key) is None
