"""Putting messages: once, in order, and whatever goes wrong on the way."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
import trio

from actors.mq import ChannelClosed, Outgoing, PayloadRefused, PayloadTooLarge, PutInterrupted
from leases import PermissionRefused

from ._clients import consume, in_every_way, is_empty, keys_of, lease_of_payloads, numbers, own_lease, take

if TYPE_CHECKING:
    from leases.memory import FaultKind

    from ._clients import Process, Shared


# ---------------------------------------------------------------- when a message is there


@in_every_way
@pytest.mark.row("channels:A13")
async def test_a_message_is_there_when_it_is_committed_and_not_before(shared: Shared, a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as frames:
        a.store.faults.next("commit", "slow", delay=5)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(producer.put, b"x" * 5000)
            await trio.sleep(1)
            assert len(await shared.payload_names(producer)) == 1
            assert await is_empty(frames, lasting=3)
            assert await consume(frames, 1, within=1.1) == [b"x" * 5000]


@in_every_way
@pytest.mark.row("channels:A14")
@pytest.mark.row("channels:A15")
@pytest.mark.parametrize("kind", ["error", "lost_request", "lost_reply", "late", "partition", "restart"])
async def test_a_put_whose_transaction_goes_wrong_is_one_message(a: Process, b: Process, kind: FaultKind) -> None:
    # What was counted twice would soon leave no room.
    async with a.kv.producer("frames", capacity=3) as producer, b.kv.consumer("frames") as frames:
        for number in range(20):
            a.store.faults.next("commit", kind, delay=0.05 * (number % 4), times=1 + number % 3)
            with trio.fail_after(10):
                await producer.put(b"%d" % number)
            if number % 2:  # else the next put finds the message still there
                assert await consume(frames, 2) == numbers(2, first=number - 1)
        assert producer.snapshot().put == 20
        assert [fault.kind for fault in a.store.faults.injected if fault.operation == "commit"].count(kind) >= 20
        assert await is_empty(frames, lasting=5)


@pytest.mark.row("channels:A15")
async def test_a_transaction_that_was_given_up_is_not_done_later(a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as frames:
        a.store.faults.next("commit", "late", delay=1)  # it arrives when it was found out that it had not,
        a.store.faults.next("commit", "slow")
        a.store.faults.next("commit", "slow", delay=2)  # and before the next one does
        async with trio.open_nursery() as nursery:
            nursery.start_soon(producer.put, b"0")
            assert await consume(frames, 1) == [b"0"]
            assert await is_empty(frames, lasting=5)


@pytest.mark.row("channels:A15")
async def test_a_message_that_is_done_before_its_producer_has_an_answer_is_not_put_again(
    a: Process, b: Process
) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as frames:
        for number in range(3):
            a.store.faults.next("commit", "lost_reply", delay=3)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(producer.put, b"%d" % number)
                assert await consume(frames, 1, within=10) == [b"%d" % number]
                await frames.flush()
                if number == 1:  # even when nothing is left of the message
                    await trio.sleep(2)
        assert await is_empty(frames, lasting=5)


@in_every_way
@pytest.mark.row("channels:A14")
async def test_large_payloads_are_stored_however_long_that_takes(shared: Shared, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        for number in range(5):
            shared.faulty.fail("put")
            shared.faulty.fail("put", shared.faulty.count("put") + 2, after=True)
            await producer.put(b"%d" % number * 5000)
        assert await consume(frames, 5) == [b"%d" % number * 5000 for number in range(5)]
        assert await is_empty(frames)
        await frames.flush()
        assert await shared.payload_names(producer) == []


# ---------------------------------------------------------------- what is refused


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.row("channels:A16")
async def test_a_put_that_failed_leaves_no_gap(shared: Shared, a: Process) -> None:
    async with a.kv.producer("frames", capacity_bytes=10_000) as producer, a.kv.consumer("frames") as frames:
        await producer.put(b"0")
        shared.faulty.fail("put", error=PermissionRefused(shared.payloads.uid, None, "put"))
        with pytest.raises(PermissionRefused):
            await producer.put(b"refused by the store")
        with pytest.raises(PayloadTooLarge) as large:
            await producer.put(bytes(10_001))
        assert large.value.limit == 10_000 < large.value.size
        with pytest.raises(PayloadRefused):
            await producer.put_many([b"not this one either", Outgoing({"a": {1, 2}})])  # type: ignore[dict-item]
        await producer.put_many(numbers(3, first=1))
        assert await consume(frames, 4) == numbers(4)
        assert await is_empty(frames)


@in_every_way
@pytest.mark.row("channels:A11")
async def test_a_flat_mapping_comes_as_it_was(a: Process) -> None:
    sent = {
        "flag": True, "count": -(2**63), "size": 2**64 - 1, "share": 0.1, "name": "Zoë", "raw": b"\x00\xff",
        "large": bytes(range(256)) * 100, "array": memoryview(bytes(range(48))).cast("d", [2, 3]),
    }  # fmt: skip
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put(sent, headers={"nr": 1, "of": "all"})
        (message,) = await take(frames, 1)
        assert message.payload == sent
        assert isinstance(message.payload, dict)
        assert {key: type(value) for key, value in message.payload.items()} == {k: type(v) for k, v in sent.items()}
        assert message.headers == {"nr": 1, "of": "all"}
        with pytest.raises(PayloadRefused) as caught:
            await producer.put({"good": 1, "bad": {1, 2}})  # type: ignore[dict-item]
        assert caught.value.part == "bad"


# ---------------------------------------------------------------- no space


@pytest.mark.row("channels:A17")
async def test_a_put_waits_while_the_payload_store_is_full(shared: Shared, a: Process) -> None:
    shared.memory._max_bytes = 30_000  # all that fits are two messages
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        parts = [bytes([number]) * 10_000 for number in range(4)]
        await producer.put_many(parts[:2])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(producer.put, parts[2])
            await trio.sleep(10)
            assert producer.snapshot().put == 2
            assert await consume(frames, 3, within=10) == parts[:3]
        with trio.fail_after(10):
            await producer.put(parts[3])
        assert await consume(frames, 1) == parts[3:]
        assert await is_empty(frames)


@pytest.mark.row("channels:A17")
async def test_a_put_waits_while_the_coordination_store_is_full(shared: Shared, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put(b"0")
        shared.store._engine._quota = shared.store.state().size + 2000
        done: list[int] = []

        async def put() -> None:
            for number in range(1, 6):
                await producer.put(b"%d" % number * 1000)
                done.append(number)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(put)
            await trio.sleep(20)
            assert len(done) < 5
            await shared.store.compact(shared.store.state().revision)
            shared.store._engine._quota = 2**30
            with trio.fail_after(10):
                assert len(await consume(frames, 6, within=10)) == 6
        assert done == [1, 2, 3, 4, 5]
        assert await is_empty(frames)


# ---------------------------------------------------------------- deadlines and ends


@in_every_way
@pytest.mark.row("channels:A18")
async def test_a_put_ends_with_its_deadline_and_has_done_nothing(shared: Shared, a: Process) -> None:
    async with a.kv.producer("frames", capacity=1) as producer, a.kv.consumer("frames") as frames:
        await producer.put(b"0")
        start = trio.current_time()
        with trio.move_on_after(0.2) as scope:
            try:
                await producer.put(b"too late")
            except trio.Cancelled as cancelled:
                assert isinstance(cancelled.__cause__, PutInterrupted)
                assert cancelled.__cause__.outcome == "not put"
                raise
        assert scope.cancelled_caught
        assert trio.current_time() - start == pytest.approx(0.2, abs=0.01)
        assert await consume(frames, 1) == [b"0"]
        assert await is_empty(frames, lasting=10)
        await producer.put(b"1")
        assert await consume(frames, 1) == [b"1"]
        await frames.flush()
        await trio.sleep(60)  # the payload that was stored for nothing goes too
        assert await shared.payload_names(producer) == []


@pytest.mark.row("channels:A18")
async def test_a_put_that_is_cancelled_on_its_way_says_that_it_may_be_done(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        a.store.faults.next("commit", "slow", delay=1)
        with trio.move_on_after(0.2):
            try:
                await producer.put(b"0")
            except trio.Cancelled as cancelled:
                assert isinstance(cancelled.__cause__, PutInterrupted)
                assert cancelled.__cause__.outcome == "unknown"
                raise
        assert await consume(frames, 1) == [b"0"]


@pytest.mark.row("channels:A19")
async def test_whoever_waits_for_room_learns_of_the_end(a: Process) -> None:
    producer = await a.kv.open_producer("frames", capacity=1)
    await producer.put(b"0")
    ended: list[float] = []

    async def put() -> None:
        with pytest.raises(ChannelClosed) as caught:
            await producer.put(b"1")
        assert (caught.value.role, caught.value.reason) == ("producer", "it was closed")
        ended.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(put)
        await trio.sleep(10)
        assert ended == []
        start = trio.current_time()
        await producer.aclose()
    assert ended == [pytest.approx(start, abs=1)] * 3
    with pytest.raises(ChannelClosed):
        await producer.put(b"2")
    async with a.kv.consumer("frames") as frames:
        assert await consume(frames, 1) == [b"0"]
        assert await is_empty(frames)


# ---------------------------------------------------------------- leases that are lost


@pytest.mark.row("channels:A69")
async def test_a_producer_whose_lease_is_gone_puts_nothing_more(shared: Shared, a: Process, b: Process) -> None:
    producer = await a.kv.open_producer("frames")
    async with b.kv.consumer("frames") as frames:
        await producer.put(b"0")
        await shared.store.revoke(own_lease(producer))
        before, leases = await shared.keys(), shared.store.state().leases
        for _ in range(2):
            with pytest.raises(ChannelClosed):
                await producer.put(b"1")
        assert await consume(frames, 1) == [b"0"]
        assert await is_empty(frames, lasting=40)
        assert set(await shared.keys()) <= set(before) | {keys_of(frames).freed("1")} | set(
            await shared.keys(keys_of(frames).offsets(""))
        )
        assert set(shared.store.state().leases) <= set(leases)


@in_every_way
@pytest.mark.row("channels:A70")
async def test_producer_restores_a_lost_payload_lease(shared: Shared, a: Process, caplog) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await shared.memory.revoke(lease_of_payloads(producer))
        await producer.put(b"y" * 5000)
        assert await consume(frames, 1) == [b"y" * 5000]
    assert "has lost the payloads" in caplog.text
