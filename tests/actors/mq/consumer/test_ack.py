"""Acks, nacks, ack timeouts, dead letters, fencing and at-most-once delivery."""

import pytest
import trio

from actors.mq import MPSC, DeliveryEnded, NoMessage, SettingRefused
from actors.testing import eventually

from .._clients import (
    Process,
    SharedStores,
    all_payload_modes,
    consume,
    is_empty,
    keys_of,
    lease_of_payloads,
    main_payload_modes,
    numbers,
    own_lease,
    payloads_of,
    take,
)

# -- ack and nack


@all_payload_modes
@pytest.mark.row("channels:A30")
async def test_nacked_message_is_redelivered_before_later_messages(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(numbers(3))
        first = await frames.get()
        await first.nack()
        again, *rest = await take(frames, 3)
        assert (again.payload, again.deliveries, again.id) == (b"0", 2, first.id)
        assert [(message.payload, message.deliveries) for message in rest] == [(b"1", 1), (b"2", 1)]
        await again.nack(delay=3.0)
        start = trio.current_time()
        (later,) = await take(frames, 1)
        assert (later.payload, later.deliveries) == (b"0", 3)
        assert trio.current_time() - start == pytest.approx(3, abs=0.1)
        for stale in (first, again):
            with pytest.raises(DeliveryEnded):
                await stale.ack()


@all_payload_modes
@pytest.mark.row("channels:A30")
@pytest.mark.row("channels:A39")
async def test_ack_deletes_the_payload(shared: SharedStores, a: Process) -> None:
    large = [bytes([number]) * 10_000 for number in range(3)]
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(large)
        names = await shared.payload_names(producer)
        assert len(names) == 3
        messages = await take(frames, 3)
        assert payloads_of(messages) == large
        assert await shared.payload_names(producer) == names
        await messages[1].ack()
        await frames.flush()
        left = await shared.payload_names(producer)
        assert len(left) == 2
        await shared.memory.delete(lease_of_payloads(producer), left[:1])  # an earlier deletion is harmless
        for message in (messages[0], messages[2]):
            await message.ack()
        await frames.flush()
        assert await shared.payload_names(producer) == []
        assert await shared.keys(keys_of(producer).log("")) == []


@pytest.mark.parametrize("shared", ["at hand", "fetched"], indirect=True)
@pytest.mark.row("channels:A39")
@pytest.mark.row("channels:A49")
async def test_failed_payload_deletion_is_retried(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(numbers(30))
        shared.faulty.fail("delete")
        await consume(frames, 20)
        await frames.flush()
        assert shared.way == "at hand" or shared.faulty.count("delete") > 0
        await trio.sleep(60)
        usage = await shared.memory.usage(lease_of_payloads(producer))
        assert usage.count == len(await shared.payload_names(producer)) == 10
        assert usage.bytes == (await a.kv.channel("frames")).size


@all_payload_modes
async def test_ack_timeout_causes_redelivery(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames", ack_within=10) as frames:
        await producer.put_many(numbers(2))
        kept, extended = await take(frames, 2)
        await trio.sleep(6)
        extended.extend()
        await trio.sleep(6)
        assert (kept.is_in_flight, extended.is_in_flight) == (False, True)
        (again,) = await take(frames, 1)
        assert (again.payload, again.deliveries) == (b"0", 2)
        with pytest.raises(DeliveryEnded):
            await kept.ack()
        for message in (again, extended):
            await message.ack()
        assert await is_empty(frames)


# -- dead letters


@all_payload_modes
@pytest.mark.row("channels:A31")
async def test_max_deliveries_dead_letters_only_the_failing_message(a: Process) -> None:
    async with a.kv.producer("jobs", max_deliveries=3) as jobs, a.kv.consumer("jobs") as reader:
        await jobs.put(b"bad", headers={"nr": 7})
        await jobs.put_many(numbers(3))
        counted: list[int] = []
        while (message := await reader.get()).payload == b"bad":
            counted.append(message.deliveries)
            await message.nack()
        assert counted == [1, 2, 3]
        await message.ack()
        assert await consume(reader, 2) == numbers(2, first=1)
        async with a.kv.consumer("jobs", dead_letters=True) as dead:
            (letter,) = await take(dead, 1)
            assert (letter.payload, letter.headers) == (b"bad", {"nr": 7})
            assert letter.fate is not None
            assert (letter.fate.deliveries, letter.fate.producer, letter.fate.number) == (3, jobs.member, 0)
            assert "3 deliveries have failed" in letter.fate.reason
            await letter.ack()
            assert await is_empty(dead)
        assert await is_empty(reader)


async def test_nacked_dead_letter_keeps_its_fate(a: Process) -> None:
    async with a.kv.producer("jobs", max_deliveries=2) as jobs, a.kv.consumer("jobs") as reader:
        await jobs.put(b"bad")
        for _ in range(2):
            await (await reader.get()).nack()
        async with a.kv.consumer("jobs", dead_letters=True) as dead:
            fates = []
            for _ in range(5):
                (letter,) = await take(dead, 1)
                fates.append(letter.fate)
                await letter.nack()
            assert fates[0] is not None
            assert fates == fates[:1] * 5


@pytest.mark.parametrize("shared", ["at hand", "fetched"], indirect=True)
@pytest.mark.row("channels:A32")
@pytest.mark.parametrize("harm", ["gone", "damaged"])
async def test_unreadable_payload_does_not_block_other_messages(shared: SharedStores, a: Process, harm: str) -> None:
    async with a.kv.producer("jobs") as jobs, a.kv.consumer("jobs") as reader:
        lease = lease_of_payloads(jobs)
        await jobs.put(b"0")
        (name,) = await shared.payload_names(jobs)
        await jobs.put_many(numbers(3, first=1))
        if harm == "gone":
            await shared.memory.delete(lease, [name])
        else:
            await shared.memory.put(lease, {name: (b"?",)})
        assert await consume(reader, 3) == numbers(3, first=1)
        await reader.flush()
        seen = await a.kv.channel("jobs")
        assert (seen.messages, seen.dead_letters.messages) == (0, 1)
        async with a.kv.consumer("jobs", dead_letters=True) as dead:
            (letter,) = await take(dead, 1)
            assert letter.fate is not None
            assert ("gone" if harm == "gone" else "Cannot read a stored payload") in letter.fate.reason
            await letter.ack()
            await dead.flush()
        assert (await a.kv.channel("jobs")).dead_letters.messages == 0


# -- lost ownership


@all_payload_modes
@pytest.mark.row("channels:A41")
async def test_late_offset_commit_is_fenced(shared: SharedStores, a: Process, b: Process) -> None:
    """The commit arrives after another consumer has taken over and advanced the offsets."""
    async with b.kv.producer("frames", kind=MPSC) as producer:
        await producer.put_many(numbers(6))
        slow = await a.kv.open_consumer("frames")
        messages = await take(slow, 4)
        a.store.faults.next("commit", "late", delay=200)
        await messages[0].ack()
        await trio.sleep(0.01)
        assert [fault.kind for fault in a.store.faults.injected] == ["late"]
        a.store.partition(lasting=150)
        await trio.sleep(91)
        async with b.kv.consumer("frames") as fast:
            assert await consume(fast, 5) == numbers(5)
            await fast.flush()
            before = {item.key: item.value for item in (await shared.store.range(keys_of(producer).root)).items}
            with pytest.raises(DeliveryEnded):
                await messages[3].ack()
            await trio.sleep(120 - 0.02)
            after = {item.key: item.value for item in (await shared.store.range(keys_of(producer).root)).items}
            assert after == before
            assert await consume(fast, 1) == [b"5"]
        await slow.aclose()


@pytest.mark.row("channels:A42")
async def test_consumer_stops_before_its_claim_expires(shared: SharedStores, a: Process, b: Process) -> None:
    frames = await a.kv.open_consumer("frames", kind=MPSC)
    owner = keys_of(frames).owner("1")
    async with b.kv.producer("frames") as producer:
        await producer.put_many(numbers(2))
        held = await frames.get()
        a.store.partition()
        start = trio.current_time()
        await eventually(lambda: not held.is_in_flight, 90, poll=0.5)
        with pytest.raises(NoMessage):
            frames.get_nowait()
        assert await shared.store.get(owner) is not None
        assert trio.current_time() - start <= 90
        await trio.sleep(start + 91 - trio.current_time())
        assert await shared.store.get(owner) is None
        a.store.heal()


@pytest.mark.row("channels:A42")
async def test_lease_revocation_ends_the_deliveries_immediately(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put(b"0")
        held, member = await frames.get(), frames.member
        await shared.store.revoke(own_lease(frames))
        await trio.sleep(0.1)
        with pytest.raises(DeliveryEnded):
            await held.ack()
        assert await consume(frames, 1) == [b"0"]
        assert frames.member != member


# -- at most once


@all_payload_modes
@pytest.mark.parametrize("count", [1, 3])
async def test_at_most_once_acks_before_delivery(a: Process, b: Process, count: int) -> None:
    async with b.kv.producer("frames") as producer:
        await producer.put_many(numbers(5))
        frames = await a.kv.open_consumer("frames", delivery="at-most-once")
        if count == 1:
            assert (await frames.get()).payload == b"0"
        else:
            assert payloads_of(await frames.get_many(3, linger=1)) == numbers(3)
        await a.kill()
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 5 - count, within=100) == numbers(5 - count, first=count)
            assert await is_empty(frames)


@main_payload_modes
async def test_at_most_once_does_not_deliver_without_a_stored_ack(a: Process, b: Process) -> None:
    """The ack cannot be written, and the consumer then loses its sub-channel."""
    async with b.kv.producer("frames") as producer:
        await producer.put_many(numbers(3))
        frames = await a.kv.open_consumer("frames", delivery="at-most-once", prefetch=0)
        with pytest.raises(SettingRefused):
            frames.get_nowait()
        assert (await frames.get()).payload == b"0"
        a.store.faults.next("commit", "error", times=10_000)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partition_past_ttl, a, 30)
            with pytest.raises(trio.TooSlowError), trio.fail_after(125):
                await frames.get()
        a.store.faults.clear()
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 2, within=100) == numbers(2, first=1)


async def partition_past_ttl(process: Process, after: float) -> None:
    """Partition a process from the store until its leases expire."""
    await trio.sleep(after)
    process.store.partition(lasting=100)


@all_payload_modes
async def test_at_most_once_keeps_messages_of_a_cancelled_get_many(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames", delivery="at-most-once") as frames:
        await producer.put_many(numbers(5))
        for wait in (1.0, 1.0005):  # during the linger, and during the commit
            a.store.faults.next("commit", "slow", delay=0.001)
            with trio.move_on_after(wait) as scope:
                await frames.get_many(10, linger=1 if wait > 1 else 60)
            assert scope.cancelled_caught
        assert payloads_of(await frames.get_many(10, linger=1)) == numbers(5)
        assert await is_empty(frames)


# -- flush


@main_payload_modes
async def test_flush_makes_acks_durable(a: Process, b: Process) -> None:
    """The acks span several transactions, and the store fails repeatedly."""
    async with b.kv.producer("frames") as producer, b.kv.producer("frames") as other:
        frames = await a.kv.open_consumer("frames", window=1000)
        for payload in numbers(300):
            await producer.put(payload)
            await other.put(payload)
        messages = await take(frames, 600)
        a.store.faults.next("commit", "error", times=7)
        for message in messages[:-1]:
            await message.ack()
        await frames.flush()
        await a.kill()
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 1, within=100) == [messages[-1].payload]
            assert await is_empty(frames)
