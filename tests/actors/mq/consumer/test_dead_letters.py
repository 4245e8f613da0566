"""The dead-letter limit: drop policy, payload cleanup and the drop counter."""

import pytest
import trio

from actors import DoNotRetry
from actors.mq import Consumer
from actors.mq._channel._records import DeadLetterPolicy
from actors.mq._consumer._offsets import MAX_CANDIDATES, MAX_DROPS

from .._clients import Process, SharedStores, all_payload_modes, consume, is_empty, keys_of, numbers

policies = pytest.mark.parametrize("policy", ["drop_oldest", "drop_newest"])


async def fail(consumer: Consumer, count: int) -> None:
    """Get and nack a number of messages."""
    for _ in range(count):
        await (await consumer.get()).nack()


@all_payload_modes
@policies
async def test_dead_letter_policy_drops_oldest_or_newest(
    shared: SharedStores, a: Process, policy: DeadLetterPolicy
) -> None:
    async with (
        a.kv.producer("jobs", max_deliveries=1, max_dead_letters=3, dead_letter_policy=policy) as jobs,
        a.kv.consumer("jobs") as reader,
    ):
        for payload in numbers(8):
            await jobs.put(payload)
            await fail(reader, 1)
            await reader.flush()
        await trio.sleep(1)
        seen = (await a.kv.channel("jobs")).dead_letters
        assert (seen.messages, seen.dropped) == (3, 5)
        assert len(await shared.payload_names(jobs)) in (0, 3)
        async with a.kv.consumer("jobs", dead_letters=True) as dead:
            assert await consume(dead, 3) == (numbers(3, first=5) if policy == "drop_oldest" else numbers(3))
            assert await is_empty(dead)
        await jobs.put(b"8")
        await fail(reader, 1)
        await trio.sleep(1)
        seen = (await a.kv.channel("jobs")).dead_letters
        assert (seen.messages, seen.dropped) == (1, 5)


@policies
async def test_dead_letter_limit_is_exact_with_several_consumers(
    shared: SharedStores, a: Process, b: Process, policy: DeadLetterPolicy
) -> None:
    """Consumers nack concurrently while the dead letters are being read and the store is failing."""
    many, most = MAX_CANDIDATES + 5 * MAX_DROPS, 2 * MAX_DROPS
    async with (
        a.kv.producer("jobs", max_deliveries=1, max_dead_letters=most, dead_letter_policy=policy) as jobs,
        a.kv.consumer("jobs") as one,
        b.kv.consumer("jobs") as other,
    ):
        await trio.sleep(1)
        await jobs.put_many(numbers(many))
        a.store.faults.next("commit", "error", times=5)
        async with trio.open_nursery() as nursery:
            for consumer in (one, other):
                nursery.start_soon(fail, consumer, many)
            async with b.kv.consumer("jobs", dead_letters=True) as dead:
                assert len(await consume(dead, 10)) == 10
            await trio.sleep(30)
            nursery.cancel_scope.cancel()
        seen = await a.kv.channel("jobs")
        assert (seen.messages, seen.dead_letters.messages) == (0, most)
        # A letter that is dropped while in flight is counted too.
        assert many - most - 10 <= seen.dead_letters.dropped <= many - most


async def test_corrupt_drop_counter_restarts_from_zero(shared: SharedStores, a: Process) -> None:
    async with a.kv.producer("jobs", max_deliveries=1, max_dead_letters=1) as jobs, a.kv.consumer("jobs") as reader:
        await shared.store.put(keys_of(jobs).dropped, b"?", lease=jobs._engine.membership.meta.shared_lease)
        await jobs.put_many(numbers(3))
        await fail(reader, 3)
        await trio.sleep(1)
        seen = await a.kv.channel("jobs")
        assert (seen.dead_letters.messages, seen.dead_letters.dropped, seen.damaged) == (1, 2, ())


@pytest.mark.parametrize(("error", "warnings"), [(None, 1), (OSError("status 500"), 1), (DoNotRetry("spam"), 0)])
async def test_a_plain_consumer_warns_about_dead_letters_that_it_has_not_chosen(a: Process, caplog, error, warnings):
    async with a.kv.producer("jobs", max_deliveries=1) as jobs, a.kv.consumer("jobs") as reader:
        for payload in numbers(3):
            await jobs.put(payload)
            await (await reader.get()).nack(error=error)
            await reader.flush()
        assert len(await a.kv.dead_letters("jobs")) == 3
    assert ["is now a dead letter: 1 delivery has failed" in text for text in caplog.messages] == [True] * warnings
