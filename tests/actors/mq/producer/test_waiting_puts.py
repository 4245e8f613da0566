"""A put that waits for long logs why."""

import pytest
import trio

from actors.mq._channel._records import SubChannelRecord, encode_json

from .._clients import keys_of, numbers


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if "a put has waited" in record.getMessage()]


async def test_full_channel_is_logged_every_30_seconds_while_a_put_waits(a, caplog):
    async with a.kv.producer("jobs", capacity=2, capacity_bytes=900) as one, a.kv.producer("jobs") as two:
        await one.put_many(numbers(2))
        await trio.sleep(100)
        async with trio.open_nursery() as nursery:
            for producer in [one, two] * 3:
                nursery.start_soon(producer.put, b"waits")
            await trio.sleep(29)
            assert warnings(caplog) == []
            await trio.sleep(3)
            (warning,) = warnings(caplog)
            await trio.sleep(30)
            nursery.cancel_scope.cancel()
        await trio.sleep(100)
    assert len(warnings(caplog)) == 2
    for part in (
        "'jobs'",
        "30 s",
        "is full",
        "capacity=2",
        "capacity_bytes=900",
        "ChannelClient.configure",
        "deadlock",
    ):
        assert part in warning


@pytest.mark.parametrize(("puts", "is_logged"), [(20, False), (50, True)])
async def test_wait_is_logged_while_earlier_puts_succeed(a, caplog, puts, is_logged):
    async with a.kv.producer("jobs", capacity=1) as producer, a.kv.consumer("jobs") as consumer:
        for _ in range(2):
            async with trio.open_nursery() as nursery:
                for payload in numbers(puts):
                    nursery.start_soon(producer.put, payload)
                for _ in range(puts):
                    await trio.sleep(1)
                    await (await consumer.get()).ack()
    assert bool(warnings(caplog)) == is_logged


async def test_large_message_is_logged_while_another_producer_succeeds(a, caplog):
    async with (
        a.kv.producer("jobs", capacity_bytes=1000) as large,
        a.kv.producer("jobs") as small,
        a.kv.consumer("jobs") as consumer,
        trio.open_nursery() as nursery,
    ):
        await small.put(bytes(300))
        nursery.start_soon(large.put, bytes(900))
        for _ in range(32):
            await small.put(bytes(300))
            await (await consumer.get()).ack()
            await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert len(warnings(caplog)) == 1


async def test_cancelled_put_lets_a_smaller_one_behind_it_finish(a):
    async with a.kv.producer("jobs", capacity_bytes=1000) as producer, trio.open_nursery() as nursery:

        async def give_up():
            with trio.move_on_after(2):
                await producer.put(bytes(900))

        await producer.put(bytes(300))
        nursery.start_soon(give_up)
        await trio.sleep(1)
        with trio.fail_after(1.1):
            await producer.put(b"small")
        assert producer.snapshot().put == 2


async def test_channel_without_an_open_sub_channel_is_logged(shared, a, caplog):
    async with a.kv.producer("jobs") as producer:
        item = await shared.store.get(keys_of(producer).sub("1"))
        await shared.store.put(item.key, encode_json(SubChannelRecord(closing=True)), lease=item.lease)
        with trio.move_on_after(32):
            await producer.put(b"waits")
    (warning,) = warnings(caplog)
    assert "no sub-channel accepts messages" in warning


async def test_store_outage_is_not_reported_as_a_full_channel(a, caplog):
    async with a.kv.producer("jobs") as producer:
        a.store.partition(lasting=40)
        await producer.put(b"waits")
    assert "cannot put messages" in caplog.text
    assert warnings(caplog) == []
