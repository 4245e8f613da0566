"""Producers and consumers recover from store errors, and say what happened."""

import pytest
import trio

from actors.mq import DeliveryEnded, open_channels
from actors.testing import simulated
from leases import MemoryStore, PermissionRefused, ServerError, StoreFull, StoreLimits

from ._clients import Remote, consume, is_empty, main_payload_modes, numbers, take


@pytest.mark.parametrize("error", [ServerError("store", "commit", 9, "broken"), StoreFull("store", "commit")])
async def test_errors_are_retried_with_one_warning_that_names_the_cause(a, b, caplog, error):
    async with a.kv.producer("jobs") as producer, b.kv.consumer("jobs") as consumer:
        await trio.sleep(1)
        for process in [a, b] * 5:
            process.store.faults.next("commit", "error", error=error)
        await producer.put(b"job")
        assert await consume(consumer, 1) == [b"job"]
        assert await is_empty(consumer)
    for action in ("put messages", "write acknowledgments"):
        assert caplog.text.count(f"cannot {action}, retrying. {type(error).__name__}") == 1


async def test_refused_put_raises_the_store_error_and_the_producer_stays_usable(a):
    async with a.kv.producer("jobs") as producer:
        a.store.faults.next("commit", "error", error=PermissionRefused("store", "app", "commit"))
        with pytest.raises(PermissionRefused):
            await producer.put(b"refused")
        await producer.put(b"accepted")
        assert (await a.kv.channel("jobs")).messages == 1


async def test_put_raises_a_refusal_that_outlasts_the_lease(a):
    async with a.kv.producer("jobs", ttl=10, retention=1000) as producer:
        a.store.faults.next("any", "error", error=PermissionRefused("store", "app", "call"), times=10_000)
        await trio.sleep(30)
        with trio.fail_after(10), pytest.raises(PermissionRefused):
            await producer.put(b"refused")
        a.store.faults.clear()


@main_payload_modes
async def test_members_of_a_retained_channel_rejoin_and_keep_the_order(a):
    async with a.kv.producer("jobs", retention=1000) as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many(numbers(5))
        member = producer.member
        a.store.partition(lasting=300)
        await producer.put_many(numbers(5, 5))
        assert producer.member != member
        assert await consume(consumer, 10, within=30) == numbers(10)
        assert producer.snapshot().put == 10


async def test_flush_raises_in_each_task_whose_ack_was_lost(a):
    async def settle(message, delay):
        await message.ack()
        await trio.sleep(delay)
        with pytest.raises(DeliveryEnded):
            await consumer.flush()

    async with a.kv.producer("jobs", retention=1000) as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many(numbers(2))
        first, second = await take(consumer, 2)
        a.store.partition(lasting=200)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(settle, first, 0)
            nursery.start_soon(settle, second, 300)
        assert await consume(consumer, 2) == numbers(2)
        await consumer.flush()


async def test_lost_reply_does_not_write_a_dead_letter_twice(a, b):
    async with b.kv.producer("jobs", max_deliveries=1) as producer, a.kv.consumer("jobs") as consumer:
        await producer.put(b"bad")
        (message,) = await take(consumer, 1)
        a.store.faults.next("commit", "lost_reply")
        a.store.faults.next("commit", "slow", delay=3)
        await message.nack()
        async with b.kv.consumer("jobs", dead_letters=True) as dead:
            assert await consume(dead, 1) == [b"bad"]
            assert await is_empty(dead, 20)


async def test_embedded_put_waits_when_another_producer_has_filled_the_channel(a):
    async with a.kv.producer("jobs", capacity=9000) as idle, a.kv.producer("jobs") as busy:
        await idle.put(b"first")
        await busy.put_many([b""] * 8999)
        with pytest.raises(trio.TooSlowError), trio.fail_after(5):
            await idle.put(b"no capacity")


async def test_transactions_fit_a_small_store(virtual_time, caplog):
    store = MemoryStore(limits=StoreLimits(max_operations=16, max_transaction=30_000, max_value=20_000))
    async with open_channels(Remote(store.client("a"))) as kv, kv.producer("jobs", max_deliveries=1) as producer:
        await producer.put_many([b"x" * 3000] * 100)
        async with kv.consumer("jobs") as consumer:
            for message in await take(consumer, 100):
                await message.nack()
            await consumer.flush()
            assert await kv.redrive("jobs") == 100
            assert await consume(consumer, 100) == [b"x" * 3000] * 100
    (warning,) = caplog.messages
    assert "is now a dead letter: 1 delivery has failed" in warning


def test_simulation_with_an_outage_repeats_for_one_seed():
    runs = []

    @simulated(seed=7)
    async def scenario(system):
        store = MemoryStore(seed=7)
        async with (
            open_channels(store.client("a"), system=system) as one,
            open_channels(store.client("b"), system=system) as two,
            one.producer("jobs") as producer,
            two.consumer("jobs") as consumer,
        ):
            one.stores.control.partition(lasting=5)
            await producer.put(b"job")
            runs.append(((await consumer.get()).id, trio.current_time()))

    scenario()
    scenario()
    assert runs[0] == runs[1]
