"""Channel maintenance: eviction, surplus sub-channels and cleanup after departed producers."""

import pytest
import trio

from actors.mq import ChannelClosed, Consumer, DeliveryEnded, Producer
from actors.mq._consumer._work_sharing import WorkSharing
from leases import StoreUnavailable
from tests._scale import scaled

from .._clients import (
    Process,
    SharedStores,
    consume,
    is_empty,
    keys_of,
    lease_of_payloads,
    main_payload_modes,
    numbers,
    take,
)

LARGE = b"x" * 5000

A_WHILE = 200.0
"""Seconds until a dead member is cleaned up."""


# -- stalled consumers


async def test_stuck_consumer_gives_up_its_backlog_but_keeps_messages_in_flight(a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames", ack_within=600) as stuck:
        await producer.put_many(numbers(10))
        held = await take(stuck, 3)
        async with a.kv.consumer("frames", stall_after=300) as idle:
            assert await consume(idle, 7) == numbers(7, 3)
            assert await is_empty(idle, 590)
            assert await consume(idle, 3, within=15) == numbers(3)
            for message in held:
                with pytest.raises(DeliveryEnded):
                    await message.ack()


async def test_stalled_consumer_that_does_not_share_is_evicted(a: Process, b: Process, monkeypatch) -> None:
    monkeypatch.setattr(WorkSharing, "run", staticmethod(trio.sleep_forever))  # like a consumer of the first release
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as stuck:
        await producer.put_many(numbers(10))
        async with a.kv.consumer("frames", stall_after=300) as idle:
            assert await is_empty(idle, 300)
            assert await consume(idle, 10, within=100) == numbers(10)
            with pytest.raises(ChannelClosed):
                await stuck.get()
            assert [one.member for one in (await a.kv.channel("frames")).consumers] == [idle.member]


async def test_corrupt_dead_letter_does_not_block_maintenance(shared: SharedStores, a: Process, b: Process) -> None:
    """A corrupt dead letter may refer to any payload, so payloads are kept."""
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames"):
        lease = producer._engine.membership.meta.shared_lease
        await shared.store.put(f"{keys_of(producer).log('dead')}x/{0:016x}", b"no batch", lease=lease)
        gone = await b.kv.open_producer("frames")
        await gone.aclose()
        await producer.put_many(numbers(3))
        async with a.kv.consumer("frames", stall_after=300) as idle:
            await shared.memory.put(lease_of_payloads(idle), {f"{gone.member}/1": (b"x",)})
            assert await consume(idle, 3, within=400) == numbers(3)
            assert len(await shared.payload_names(idle)) == 1


async def test_slow_consumer_is_not_evicted(a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as slow:
        payloads = numbers(scaled(3, 10))
        await producer.put_many(payloads)
        async with a.kv.consumer("frames", stall_after=300) as idle:
            for payload in payloads:
                (message,) = await take(slow, 1)
                await trio.sleep(250)
                assert message.payload == payload
                await message.ack()
            assert await is_empty(idle)


@pytest.mark.parametrize("why", ["nothing is there", "it is delayed", "it is tried again later"])
async def test_idle_consumer_is_not_evicted(a: Process, b: Process, why: str) -> None:
    delay = scaled(800, 3000)
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames") as first:
        if why == "it is delayed":
            await producer.put(b"0", delay=delay)
        elif why == "it is tried again later":
            await producer.put(b"0")
            await (await first.get()).nack(delay)
        async with a.kv.consumer("frames", stall_after=300) as second:
            await trio.sleep(delay - 100)
            assert {one.member for one in (await a.kv.channel("frames")).consumers} == {first.member, second.member}
            if why != "nothing is there":
                assert await consume(first, 1, within=200) == [b"0"]


# -- surplus sub-channels


async def test_surplus_sub_channel_is_removed(shared: SharedStores, a: Process, b: Process) -> None:
    """With constant traffic and a slow store, a message put just before the removal is still delivered."""
    consumers = [await b.kv.open_consumer("frames") for _ in range(4)]
    await trio.sleep(1)
    async with a.kv.producer("frames") as producer:
        keys = keys_of(producer)
        assert len(await shared.keys(keys.sub(""))) == 4
        for leaving in consumers[1:]:
            await leaving.aclose()
        got: list[object] = []

        async def eat() -> None:
            async for message in consumers[0]:
                got.append(message.payload)
                await message.ack()

        payloads = numbers(scaled(600, 2000))
        b.store.faults.rate("commit", "slow", 1.0, delay=(0.45, 0.45))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(eat)
            for payload in payloads:
                await producer.put(payload)
                await trio.sleep(0.25)
            assert len(await shared.keys(keys.sub(""))) < 4
            await trio.sleep(A_WHILE)
            nursery.cancel_scope.cancel()
        assert sorted(map(str, got)) == sorted(map(str, payloads))
        assert await shared.keys(keys.sub("")) == [keys.sub("1")]
        assert await shared.keys(keys.owner("")) == [keys.owner("1")]
        assert await shared.keys(keys.log("").rstrip("/")) == []
        assert {key.split("/")[4] for key in await shared.keys(keys.offsets("").rstrip("/"))} <= {"1"}


# -- departed producers


async def stored_for(shared: SharedStores, producer: Producer) -> list[str]:
    """Return a producer's keys and payloads."""
    names = await shared.memory.names(lease_of_payloads(producer))
    return [name for name in (*await shared.keys(), *names) if producer.member in name]


async def die_while_putting(shared: SharedStores, process: Process, producer: Producer) -> None:
    """Kill a producer between storing a payload and committing its batch."""
    process.store.faults.next("commit", "slow", delay=1e6)
    async with trio.open_nursery() as nursery:

        async def put() -> None:
            with pytest.raises(ChannelClosed):
                await producer.put(LARGE)

        nursery.start_soon(put)
        await trio.sleep(1)
        assert any("/log/" not in key for key in await stored_for(shared, producer))
        await process.kill()


@main_payload_modes
@pytest.mark.parametrize("has_put", [False, True])
@pytest.mark.parametrize("is_seen", [False, True])
async def test_dead_producer_is_cleaned_up(
    shared: SharedStores, a: Process, b: Process, has_put: bool, is_seen: bool
) -> None:
    """Orphaned payloads are deleted too, even if no consumer was open at the crash."""
    producer = await a.kv.open_producer("frames")
    keeper = await b.kv.open_producer("frames")
    if has_put:
        await producer.put_many([LARGE, b"0"] * 2)
    consumers: list[Consumer] = [await b.kv.open_consumer("frames")] if is_seen else []
    await trio.sleep(20)
    await die_while_putting(shared, a, producer)
    if not is_seen:
        await trio.sleep(A_WHILE)
        consumers.append(await b.kv.open_consumer("frames"))
    if has_put:
        assert await consume(consumers[0], 4, within=A_WHILE) == [LARGE, b"0"] * 2
    await keeper.put(LARGE)
    await trio.sleep(A_WHILE)
    assert await stored_for(shared, producer) == []
    assert await consume(consumers[0], 1) == [LARGE]


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
async def test_payload_cleanup_is_retried(shared: SharedStores, a: Process, b: Process) -> None:
    producer, frames = await a.kv.open_producer("frames"), await b.kv.open_consumer("frames")
    await producer.put_many([LARGE] * 4)
    for call in ("names", "delete"):
        for nth in range(1, 8):
            shared.faulty.fail(call, nth, StoreUnavailable("payloads", call, "a fault was planned"))
    await consume(frames, 4)
    await frames.flush()
    assert len(await stored_for(shared, producer)) > 4
    await producer.aclose()
    await trio.sleep(A_WHILE)
    assert shared.faulty.planned < 14
    await trio.sleep(A_WHILE)
    assert await stored_for(shared, producer) == []


# -- dead letters


@main_payload_modes
@pytest.mark.parametrize("end", ["closes", "dies"])
async def test_dead_letters_outlive_their_producer_and_consumer(
    shared: SharedStores, a: Process, b: Process, end: str
) -> None:
    """Dead letters and their payloads last until they are acknowledged or the channel ends."""
    c = await shared.process("c")
    producer, frames = await a.kv.open_producer("frames", max_deliveries=2), await b.kv.open_consumer("frames")
    await producer.put_many([LARGE, b"0", b"good"])
    for _ in range(2):
        for message in await take(frames, 2):
            await message.nack()
    assert await consume(frames, 1) == [b"good"]
    await frames.flush()
    async with c.kv.consumer("frames") as others:
        for process in (a, b):
            await (process.stop() if end == "closes" else process.kill())
        await trio.sleep(3 * A_WHILE)
        assert await is_empty(others)
        assert (await c.kv.channel("frames")).dead_letters.messages == 2
        async with c.kv.consumer("frames", dead_letters=True) as dead:
            letters = await take(dead, 2)
            assert {bytes(letter.payload) for letter in letters if isinstance(letter.payload, bytes)} == {LARGE, b"0"}
            assert {letter.fate.producer for letter in letters if letter.fate} == {producer.member}
            for letter in letters:
                await letter.ack()
            await dead.flush()
            await trio.sleep(3 * A_WHILE)
            assert await stored_for(shared, producer) == []
