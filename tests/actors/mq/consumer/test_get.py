"""Getting messages in order, without loss or duplicates, for every payload path."""

from random import Random

import pytest
import trio

from actors.mq import MPSC, ChannelClosed, Message, NoMessage
from actors.mq._consumer._receiver import Delivery
from tests._scale import scaled

from .._clients import (
    Process,
    SharedStores,
    all_payload_modes,
    consume,
    is_empty,
    main_payload_modes,
    numbers,
    payloads_of,
    take,
)

# -- ordering


@main_payload_modes
@pytest.mark.row("channels:A20")
@pytest.mark.row("channels:A21")
async def test_messages_arrive_once_in_producer_order(shared: SharedStores, a: Process, b: Process) -> None:
    got: list[bytes] = []
    # The fetched store records every call, which is slow.
    each = scaled(50, 200) if shared.way == "fetched" else scaled(150, 1000)
    async with b.kv.consumer("frames", window=100) as frames, trio.open_nursery() as nursery:

        async def produce(name: int) -> None:
            async with (a if name % 2 else b).kv.producer("frames") as producer:
                for number in range(0, each, 10):
                    await producer.put_many([b"%d/%d" % (name, number + n) for n in range(9)])
                    await producer.put(b"%d/%d" % (name, number + 9))

        for name in range(8):
            nursery.start_soon(produce, name)
        for _ in range(8 * each):
            message = await frames.get()
            assert isinstance(message.payload, bytes)
            got.append(message.payload)
            await message.ack()
        assert await is_empty(frames)
    for name in range(8):
        assert [one for one in got if one.startswith(b"%d/" % name)] == [b"%d/%d" % (name, n) for n in range(each)]


@all_payload_modes
@pytest.mark.row("channels:A22")
@pytest.mark.parametrize("end", ["closes", "dies"])
async def test_messages_outlive_their_producer(a: Process, b: Process, end: str) -> None:
    producer = await a.kv.open_producer("frames")
    await producer.put_many(numbers(8))
    await (producer.aclose() if end == "closes" else a.kill())
    async with b.kv.consumer("frames") as frames:
        assert await consume(frames, 8) == numbers(8)


@all_payload_modes
@pytest.mark.row("channels:A40")
async def test_next_consumer_resumes_from_stored_offsets(a: Process, b: Process) -> None:
    async with a.kv.producer("frames", kind=MPSC) as producer:
        await producer.put_many(numbers(10))
        async with a.kv.consumer("frames") as frames:
            assert await consume(frames, 5) == numbers(5)
        async with b.kv.consumer("frames") as frames:
            messages = await take(frames, 5)
            assert payloads_of(messages) == numbers(5, first=5)
            assert [message.deliveries for message in messages] == [1] * 5
            assert await is_empty(frames)


# -- get, get_many and get_nowait


@all_payload_modes
@pytest.mark.row("channels:A33")
@pytest.mark.row("channels:A34")
async def test_get_many_returns_available_messages_up_to_the_limit(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames", prefetch=20) as frames:
        await producer.put_many(numbers(14))
        for first, count in ((0, 10), (10, 4)):
            start = trio.current_time()
            messages = await frames.get_many(10, linger=1.0)
            assert payloads_of(messages) == numbers(count, first=first)
            assert trio.current_time() - start == pytest.approx(0 if count == 10 else 1, abs=0.1)
            for message in messages:
                await message.ack()
        assert await is_empty(frames)


@main_payload_modes
@pytest.mark.parametrize("delivery", ["at-least-once", "at-most-once"])
@pytest.mark.parametrize("limit", ["window", "capacity"])
async def test_get_many_does_not_linger_at_a_limit(a: Process, limit: str, delivery: Delivery) -> None:
    async def produce() -> None:
        for payload in numbers(24):
            await producer.put(payload)

    async with a.kv.consumer("frames", delivery=delivery, **{limit: 8}) as frames, a.kv.producer("frames") as producer:
        start = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(produce)
            for first in (0, 8, 16):
                messages = await frames.get_many(100, linger=60)
                assert payloads_of(messages) == numbers(8, first=first)
                for message in messages if delivery == "at-least-once" else ():
                    await message.ack()
        assert trio.current_time() - start < 30


@main_payload_modes
async def test_get_many_fills_the_window_of_each_sub_channel_that_has_a_backlog(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames", window=4) as frames:
        async with a.kv.consumer("frames", window=4):
            await trio.sleep(1)
            for payload in numbers(24):
                await producer.put(payload)
        await trio.sleep(5)
        start, received = trio.current_time(), []
        while len(received) < 24:
            messages = await frames.get_many(min(100, 24 - len(received)), linger=60)
            received += payloads_of(messages)
            for message in messages:
                await message.ack()
        assert sorted(received) == sorted(numbers(24))
        assert trio.current_time() - start < 30


async def test_get_many_lingers_while_an_earlier_batch_can_free_the_window(a: Process) -> None:
    async def settle_later(messages: list[Message]) -> None:
        await trio.sleep(1)
        for message in messages:
            await message.ack()

    async with a.kv.producer("frames") as producer, a.kv.consumer("frames", window=8) as frames:
        await producer.put_many(numbers(20))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(settle_later, await frames.get_many(5, linger=60))
            assert payloads_of(await frames.get_many(100, linger=60)) == numbers(8, first=5)


@all_payload_modes
@pytest.mark.row("channels:A34")
async def test_cancelled_get_many_takes_no_messages(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(numbers(4))
        with trio.move_on_after(1) as scope:
            await frames.get_many(10, linger=60)
        assert scope.cancelled_caught
        messages = await take(frames, 4)
        assert payloads_of(messages) == numbers(4)
        assert {message.deliveries for message in messages} == {1}


@pytest.mark.row("channels:A35")
@pytest.mark.row("channels:A36")
async def test_get_many_obeys_caller_timeout(a: Process) -> None:
    async with a.kv.consumer("frames") as frames:
        start = trio.current_time()
        with trio.move_on_after(1.0):
            await frames.get_many(10, linger=5.0)
        assert trio.current_time() - start == pytest.approx(1.0, abs=0.01)
        with pytest.raises(NoMessage) as caught:
            frames.get_nowait()
        assert "'frames'" in str(caught.value)
        assert trio.current_time() - start == pytest.approx(1.0, abs=0.01)


@all_payload_modes
@pytest.mark.row("channels:A36")
async def test_get_nowait_returns_available_messages(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(numbers(2))
        await trio.sleep(1)
        if shared.way == "fetched":  # the first call starts the fetch
            with pytest.raises(NoMessage):
                frames.get_nowait()
            await trio.sleep(1)
        assert [frames.get_nowait().payload for _ in range(2)] == numbers(2)
        with pytest.raises(NoMessage):
            frames.get_nowait()


@main_payload_modes
@pytest.mark.row("channels:A37")
@pytest.mark.parametrize("delivery", ["at-least-once", "at-most-once"])
async def test_cancelled_get_takes_no_message(shared: SharedStores, a: Process, delivery: Delivery) -> None:
    random, step, cancelled = Random(1), 0.001, 0
    got: list[object] = []
    count = scaled(100, 300, soak=1000)
    for nth in range(1, 4 * count):
        shared.faulty.delay("get", nth, seconds=random.randrange(3) * step)

    async def produce() -> None:
        async with a.kv.producer("frames") as producer:
            for payload in numbers(count):
                await trio.sleep(random.randrange(4) * step)
                await producer.put(payload)

    async with a.kv.consumer("frames", delivery=delivery) as frames, trio.open_nursery() as nursery:
        nursery.start_soon(produce)
        while len(got) < count or cancelled < count:
            with trio.move_on_after(random.randrange(6) * step) as scope:
                message = await frames.get()
                got.append(message.payload)
                assert message.deliveries == 1
                if delivery == "at-least-once":
                    await message.ack()
            cancelled += scope.cancelled_caught
        assert got == numbers(count)
    async with a.kv.consumer("frames") as frames:
        assert await is_empty(frames)


@pytest.mark.row("channels:A38")
async def test_close_wakes_a_blocked_get(a: Process) -> None:
    frames = await a.kv.open_consumer("frames")
    ended: list[float] = []

    async def wait() -> None:
        with pytest.raises(ChannelClosed) as caught:
            await frames.get()
        assert (caught.value.role, caught.value.reason) == ("consumer", "it was closed")
        ended.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(wait)
        await trio.sleep(1)
        start = trio.current_time()
        await frames.aclose()
    assert ended == [pytest.approx(start, abs=1)] * 3
    with pytest.raises(ChannelClosed):
        await frames.get()
    with pytest.raises(ChannelClosed):
        frames.get_nowait()


# -- prefetch


def slow_payloads(shared: SharedStores, seconds: float) -> None:
    for nth in range(1, 1000):
        shared.faulty.delay("get", nth, seconds=seconds)


def fetched(shared: SharedStores) -> int:
    """Return the number of payloads requested so far."""
    return sum(len(call.values) for call in shared.faulty.calls if call.name == "get")


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.row("channels:A24")
@pytest.mark.row("channels:A25")
@pytest.mark.parametrize("ahead", [0, 9, 100])
async def test_prefetch_limits_concurrent_fetches(shared: SharedStores, a: Process, ahead: int) -> None:
    slow_payloads(shared, 0.1)
    async with a.kv.producer("frames") as producer, a.kv.producer("frames") as other:
        await producer.put_many(numbers(100))
        await other.put_many(numbers(100))
        async with a.kv.consumer("frames", prefetch=ahead) as frames:
            await trio.sleep(1)
            assert fetched(shared) == 0
            got: list[Message] = []
            async with trio.open_nursery() as nursery:

                async def get() -> None:
                    got.append(await frames.get())

                nursery.start_soon(get)
                await trio.sleep(0.09)
                assert fetched(shared) == ahead + 1
                assert got == []
                assert frames.snapshot().in_hand == ahead + 1
            start = trio.current_time()
            got += await take(frames, 199, within=60)
            for one in (producer, other):
                assert payloads_of(m for m in got if m.producer == one.member) == numbers(100)
            # Each fetch takes 0.1 s, and `prefetch` limits their concurrency.
            assert trio.current_time() - start == pytest.approx(19.9 / (ahead + 1), rel=0.25, abs=0.2)


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.row("channels:A26")
async def test_out_of_order_fetches_are_delivered_in_order(shared: SharedStores, a: Process) -> None:
    shared.faulty.delay("get", 1, seconds=5)
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put(b"0")
        async with trio.open_nursery() as nursery:
            got: list[Message] = []

            async def get() -> None:
                got.extend(await take(frames, 2, within=60))

            nursery.start_soon(get)
            await trio.sleep(1)
            await producer.put(b"1")
            await trio.sleep(1)
            assert (fetched(shared), got) == (2, [])
        assert payloads_of(got) == numbers(2)


@all_payload_modes
@pytest.mark.row("channels:A26")
async def test_out_of_order_ack_keeps_earlier_messages(a: Process, b: Process) -> None:
    async with b.kv.producer("frames") as producer:
        await producer.put_many(numbers(5))
        frames = await a.kv.open_consumer("frames")
        messages = await take(frames, 5)
        for done in (1, 3):
            await messages[done].ack()
        await frames.flush()
        await a.kill()
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 3, within=100) == [b"0", b"2", b"4"]
            assert await is_empty(frames)


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.row("channels:A27")
async def test_stalled_fetch_delays_only_its_producer(shared: SharedStores, a: Process) -> None:
    shared.faulty.delay("get", 1, seconds=5)
    async with a.kv.producer("frames") as slow, a.kv.producer("frames") as fast, a.kv.consumer("frames") as frames:
        await slow.put(b"stalled")
        with trio.move_on_after(0.1):
            await frames.get()
        start = trio.current_time()
        await slow.put(b"behind it")
        await fast.put_many(numbers(100))
        assert await consume(frames, 100, within=1) == numbers(100)
        assert await consume(frames, 2, within=10) == [b"stalled", b"behind it"]
        assert trio.current_time() - start == pytest.approx(5, abs=0.2)


@all_payload_modes
@pytest.mark.row("channels:A28")
async def test_prefetched_messages_survive_a_consumer_crash(a: Process, b: Process) -> None:
    async with b.kv.producer("frames") as producer:
        await producer.put_many(numbers(11))
        frames = await a.kv.open_consumer("frames", prefetch=10)
        (first,) = await take(frames, 1)
        await first.ack()
        await frames.flush()
        await trio.sleep(1)
        await a.kill()
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 10, within=100) == numbers(10, first=1)


@all_payload_modes
@pytest.mark.row("channels:A29")
async def test_close_returns_prefetched_messages(a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer:
        await producer.put_many(numbers(12))
        async with a.kv.consumer("frames", prefetch=10) as frames:
            done, held = await take(frames, 2)
            await done.ack()
            await trio.sleep(1)
        assert not held.is_in_flight
        assert (await a.kv.channel("frames")).messages == 11
        async with b.kv.consumer("frames") as frames:
            messages = await take(frames, 11, within=1)
            assert payloads_of(messages) == numbers(11, first=1)
            assert [message.deliveries for message in messages] == [2] + [1] * 10


@all_payload_modes
async def test_prefetched_messages_do_not_time_out(a: Process) -> None:
    """The ack timeout starts at delivery, not at prefetch."""
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames", ack_within=10) as frames:
        await producer.put_many(numbers(5))
        for number in range(5):
            message = await frames.get()
            assert (message.payload, message.deliveries) == (b"%d" % number, 1)
            await trio.sleep(9)
            await message.ack()
        assert await is_empty(frames)


@all_payload_modes
async def test_rebalancing_a_prefetched_message_is_not_a_failure(a: Process, b: Process) -> None:
    async with a.kv.producer("frames", max_deliveries=1) as producer, a.kv.consumer("frames", prefetch=100) as old:
        async with b.kv.consumer("frames"):  # creates a second sub-channel
            await trio.sleep(1)
            await producer.put_many(numbers(100))
        await trio.sleep(1)
        got = await consume(old, 1)  # prefetches all the others
        async with b.kv.consumer("frames") as new:
            await trio.sleep(10)
            for frames in (old, new):
                messages = await frames.get_many(100, linger=0.05)  # too short for work sharing
                assert len(messages) >= 49
                got += payloads_of(messages)
            assert {*got} == {*numbers(100)}
            assert len(got) == 100
        assert (await a.kv.channel("frames")).dead_letters.messages == 0


@all_payload_modes
async def test_put_back_wakes_a_blocked_get(a: Process) -> None:
    async with a.kv.producer("frames") as producer, a.kv.consumer("frames") as frames:
        await producer.put_many(numbers(3))
        held = await take(frames, 3)
        got: list[object] = []

        async def wait() -> None:
            got.extend(await consume(frames, 3, within=1))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            await trio.sleep(0.5)
            for message in reversed(held):
                message.put_back()
        assert got == numbers(3)


# -- broken watches and slow stores


@all_payload_modes
@pytest.mark.row("channels:A23")
@pytest.mark.row("channels:A44")
async def test_delivery_resumes_after_a_broken_watch(shared: SharedStores, a: Process, b: Process) -> None:
    async with a.kv.consumer("frames") as frames:
        for number in range(scaled(6, 20)):
            producer = await b.kv.open_producer("frames")
            a.store.faults.next("receive", "lost_watch")
            await producer.put_many(numbers(2, first=number))
            await producer.aclose()
            if number % 2:
                await shared.store.compact((await shared.store.status()).revision)
            a.store.lose_watches()
            assert await consume(frames, 2, within=2) == numbers(2, first=number)


@main_payload_modes
@pytest.mark.row("channels:A43")
async def test_put_during_the_initial_scan_keeps_its_order(a: Process, b: Process) -> None:
    async with b.kv.producer("frames") as producer:
        await producer.put_many(numbers(4))
        async with b.kv.consumer("frames") as frames:
            held = await take(frames, 4)
            for done in (0, 2):
                await held[done].ack()
        a.store.faults.rate("any", "slow", 0.9, delay=(0.1, 1.0))
        async with trio.open_nursery() as nursery:

            async def produce() -> None:
                for number in range(4, 100):
                    await producer.put(b"%d" % number)
                    await trio.sleep(0.1)

            nursery.start_soon(produce)
            async with a.kv.consumer("frames") as frames:
                assert await consume(frames, 98, within=100) == [b"1", b"3", *numbers(96, first=4)]
            a.store.faults.clear()
