"""What becomes of a message that was got: done, failed, forgotten, or in the hands of somebody who has lost it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
import trio

from actors.mq import MPSC, ChannelClosed, DeliveryOver, SettingRefused

from ._clients import consume, in_every_way, is_empty, keys_of, lease_of_payloads, numbers, own_lease, payloads_of, take

if TYPE_CHECKING:
    from ._clients import Process, Shared


# ---------------------------------------------------------------- done and failed


@in_every_way
@pytest.mark.row("channels:A30")
async def test_a_message_that_failed_comes_again_before_the_later_ones(a: Process) -> None:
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
            with pytest.raises(DeliveryOver):
                await stale.ack()


@in_every_way
@pytest.mark.row("channels:A30")
@pytest.mark.row("channels:A39")
async def test_the_payload_of_a_message_goes_when_it_is_done(shared: Shared, a: Process) -> None:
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
        await shared.memory.delete(lease_of_payloads(producer), left[:1])  # somebody was faster: that is as good
        for message in (messages[0], messages[2]):
            await message.ack()
        await frames.flush()
        assert await shared.payload_names(producer) == []
        assert await shared.keys(keys_of(producer).log("")) == []


@pytest.mark.parametrize("shared", ["at hand", "fetched"], indirect=True)
@pytest.mark.row("channels:A39")
@pytest.mark.row("channels:A49")
async def test_payloads_that_could_not_be_deleted_at_once_go_later(shared: Shared, a: Process) -> None:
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


@in_every_way
async def test_a_message_that_is_kept_for_too_long_comes_again(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames", ack_within=10) as frames:
        await producer.put_many(numbers(2))
        kept, extended = await take(frames, 2)
        await trio.sleep(6)
        extended.extend()
        await trio.sleep(6)
        assert (kept.is_in_hand, extended.is_in_hand) == (False, True)
        (again,) = await take(frames, 1)
        assert (again.payload, again.deliveries) == (b"0", 2)
        with pytest.raises(DeliveryOver):
            await kept.ack()
        for message in (again, extended):
            await message.ack()
        assert await is_empty(frames)


# ---------------------------------------------------------------- dead letters


@in_every_way
@pytest.mark.row("channels:A31")
async def test_a_message_that_always_fails_is_a_dead_letter_and_the_others_go_on(a: Process) -> None:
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


async def test_a_dead_letter_that_fails_again_keeps_what_is_known_of_it(a: Process) -> None:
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
async def test_a_payload_that_cannot_be_read_stops_nobody(shared: Shared, a: Process, harm: str) -> None:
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


# ---------------------------------------------------------------- a consumer that has lost its place


@in_every_way
@pytest.mark.row("channels:A41")
async def test_what_a_consumer_writes_too_late_changes_nothing(shared: Shared, a: Process, b: Process) -> None:
    """Its transaction arrives when another consumer has taken over, and has got further."""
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
            with pytest.raises(DeliveryOver):
                await messages[3].ack()
            await trio.sleep(120 - 0.02)
            after = {item.key: item.value for item in (await shared.store.range(keys_of(producer).root)).items}
            assert after == before
            assert await consume(fast, 1) == [b"5"]
        await slow.aclose()


@pytest.mark.row("channels:A42")
async def test_a_consumer_ends_before_its_place_is_free(shared: Shared, a: Process, b: Process) -> None:
    frames = await a.kv.open_consumer("frames", kind=MPSC)
    owner = keys_of(frames).owner("1")
    async with b.kv.producer("frames"):
        a.store.partition()
        start = trio.current_time()
        with pytest.raises(ChannelClosed) as caught:
            await frames.get()
        assert "lease" in caught.value.reason
        assert await shared.store.get(owner) is not None
        assert trio.current_time() - start <= 90
        await trio.sleep(start + 91 - trio.current_time())
        assert await shared.store.get(owner) is None
        a.store.heal()


@pytest.mark.row("channels:A42")
async def test_a_consumer_whose_lease_is_revoked_ends_at_once(shared: Shared, a: Process) -> None:
    frames = await a.kv.open_consumer("frames")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(shared.store.revoke, own_lease(frames))
        with trio.fail_after(1), pytest.raises(ChannelClosed) as caught:
            await frames.get()
        assert "gone" in caught.value.reason


# ---------------------------------------------------------------- at most once


@in_every_way
@pytest.mark.parametrize("count", [1, 3])
async def test_at_most_once_means_done_before_it_is_handed_over(a: Process, b: Process, count: int) -> None:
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


@in_every_way
async def test_with_at_most_once_nobody_gets_what_may_come_to_another(a: Process, b: Process) -> None:
    """It cannot be written that the message is done, and then the consumer has lost it."""
    async with b.kv.producer("frames") as producer:
        await producer.put_many(numbers(3))
        frames = await a.kv.open_consumer("frames", delivery="at-most-once", prefetch=0)
        with pytest.raises(SettingRefused):
            frames.get_nowait()
        assert (await frames.get()).payload == b"0"
        a.store.faults.next("commit", "error", times=10_000)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sever, a, 30)
            with pytest.raises(ChannelClosed):
                await frames.get()
        a.store.faults.clear()
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 2, within=100) == numbers(2, first=1)


async def sever(process: Process, after: float) -> None:
    """Cut a process off for longer than its leases last."""
    await trio.sleep(after)
    process.store.partition(lasting=100)


@in_every_way
async def test_a_batch_that_is_cancelled_at_most_once_comes_again_here(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames", delivery="at-most-once") as frames:
        await producer.put_many(numbers(5))
        for wait in (1.0, 1.0005):  # while it waits for more, and while it writes
            a.store.faults.next("commit", "slow", delay=0.001)
            with trio.move_on_after(wait) as scope:
                await frames.get_many(10, linger=1 if wait > 1 else 60)
            assert scope.cancelled_caught
        assert payloads_of(await frames.get_many(10, linger=1)) == numbers(5)
        assert await is_empty(frames)


# ---------------------------------------------------------------- flush


@in_every_way
async def test_what_is_flushed_is_done_for_everybody(a: Process, b: Process) -> None:
    """Also when it does not fit in one transaction, and when the store fails again and again."""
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
