"""Puts store each message once and in order, despite store faults."""

import pytest
import trio

from actors.mq import ChannelClosed, Outgoing, PayloadRefused, PayloadTooLarge, PutInterrupted
from leases import PermissionRefused
from leases.memory import FaultKind
from tests._scale import scaled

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
    take,
)

# -- commits


@all_payload_modes
@pytest.mark.row("channels:A13")
async def test_message_is_visible_only_after_commit(shared: SharedStores, a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as frames:
        a.store.faults.next("commit", "slow", delay=5)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(producer.put, b"x" * 5000)
            await trio.sleep(1)
            assert len(await shared.payload_names(producer)) == 1
            assert await is_empty(frames, lasting=3)
            assert await consume(frames, 1, within=1.1) == [b"x" * 5000]


@main_payload_modes
@pytest.mark.row("channels:A14")
@pytest.mark.row("channels:A15")
@pytest.mark.parametrize("kind", ["error", "lost_request", "lost_reply", "late", "partition", "restart"])
async def test_retried_put_stores_one_message(a: Process, b: Process, kind: FaultKind) -> None:
    # Double counting would soon exhaust the capacity.
    puts = scaled(6, 20)
    async with a.kv.producer("frames", capacity=3) as producer, b.kv.consumer("frames") as frames:
        for number in range(puts):
            a.store.faults.next("commit", kind, delay=0.05 * (number % 4), times=1 + number % 3)
            with trio.fail_after(10):
                await producer.put(b"%d" % number)
            if number % 2:  # otherwise the next put finds the batch still stored
                assert await consume(frames, 2) == numbers(2, first=number - 1)
        assert producer.snapshot().put == puts
        assert [fault.kind for fault in a.store.faults.injected if fault.operation == "commit"].count(kind) >= puts
        assert await is_empty(frames, lasting=5)


@pytest.mark.row("channels:A15")
async def test_abandoned_transaction_is_fenced(a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as frames:
        a.store.faults.next("commit", "late", delay=1)  # arrives after it was resolved as not applied
        a.store.faults.next("commit", "slow")
        a.store.faults.next("commit", "slow", delay=2)  # and before its retry
        async with trio.open_nursery() as nursery:
            nursery.start_soon(producer.put, b"0")
            assert await consume(frames, 1) == [b"0"]
            assert await is_empty(frames, lasting=5)


@pytest.mark.row("channels:A15")
async def test_message_acked_before_the_put_reply_is_not_duplicated(a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as frames:
        for number in range(3):
            a.store.faults.next("commit", "lost_reply", delay=3)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(producer.put, b"%d" % number)
                assert await consume(frames, 1, within=10) == [b"%d" % number]
                await frames.flush()
                if number == 1:  # even after the batch is deleted
                    await trio.sleep(2)
        assert await is_empty(frames, lasting=5)


@all_payload_modes
@pytest.mark.row("channels:A14")
async def test_slow_payload_write_completes(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        for number in range(5):
            shared.faulty.fail("put")
            shared.faulty.fail("put", shared.faulty.count("put") + 2, after=True)
            await producer.put(b"%d" % number * 5000)
        assert await consume(frames, 5) == [b"%d" % number * 5000 for number in range(5)]
        assert await is_empty(frames)
        await frames.flush()
        assert await shared.payload_names(producer) == []


# -- invalid messages


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.row("channels:A16")
async def test_failed_put_leaves_no_gap(shared: SharedStores, a: Process) -> None:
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


@all_payload_modes
@pytest.mark.row("channels:A11")
async def test_flat_mapping_round_trips(a: Process) -> None:
    sent = {
        "flag": True,
        "count": -(2**63),
        "size": 2**64 - 1,
        "share": 0.1,
        "name": "Zoë",
        "raw": b"\x00\xff",
        "large": bytes(range(256)) * 100,
        "array": memoryview(bytes(range(48))).cast("d", [2, 3]),
    }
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


# -- full stores


@pytest.mark.row("channels:A17")
async def test_a_put_waits_while_the_payload_store_is_full(shared: SharedStores, a: Process) -> None:
    shared.memory._max_bytes = 30_000  # space for two messages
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
async def test_a_put_waits_while_the_coordination_store_is_full(shared: SharedStores, a: Process) -> None:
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


# -- timeouts and closing


@all_payload_modes
@pytest.mark.row("channels:A18")
async def test_timed_out_put_stores_nothing(shared: SharedStores, a: Process) -> None:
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
        await trio.sleep(60)  # the orphaned payload is deleted too
        assert await shared.payload_names(producer) == []


@pytest.mark.row("channels:A18")
async def test_put_cancelled_in_flight_reports_unknown_outcome(a: Process) -> None:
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
async def test_close_wakes_a_put_blocked_on_capacity(a: Process) -> None:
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


# -- lost leases


@pytest.mark.row("channels:A69")
async def test_producer_with_a_lost_lease_is_fenced(shared: SharedStores, a: Process, b: Process) -> None:
    producer = await a.kv.open_producer("frames")
    async with b.kv.consumer("frames") as frames:
        await producer.put(b"0")
        member = producer.member
        await shared.store.revoke(own_lease(producer))
        await trio.sleep(1)
        await producer.put(b"1")
        assert len(await shared.keys(keys_of(frames).log("1", member))) == 1
        assert producer.member != member
        assert await consume(frames, 2) == [b"0", b"1"]
        assert await is_empty(frames, lasting=40)


@all_payload_modes
@pytest.mark.row("channels:A70")
async def test_producer_restores_a_lost_payload_lease(shared: SharedStores, a: Process, caplog) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await shared.memory.revoke(lease_of_payloads(producer))
        await producer.put(b"y" * 5000)
        assert await consume(frames, 1) == [b"y" * 5000]
    assert "has lost the payloads" in caplog.text
