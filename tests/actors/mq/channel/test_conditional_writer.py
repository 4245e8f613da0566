"""Conflicts after a long run of successful commits, when transactions omit their reads."""

import pytest

from actors.mq._channel._conditional_writer import OMIT_READS_AFTER

from .._clients import consume, is_empty, numbers


@pytest.mark.parametrize("shared", ["inline beside fetched"], indirect=True)
async def test_first_conflict_with_another_producer_loses_and_repeats_nothing(a, b):
    *early, second, third = expected = numbers(OMIT_READS_AFTER + 4)
    async with a.kv.producer("jobs", capacity=100) as producer, b.kv.producer("jobs") as other:
        for payload in early:
            await producer.put(payload)
        await other.put(second)
        await producer.put(third)
        async with a.kv.consumer("jobs") as consumer:
            assert sorted(await consume(consumer, len(expected))) == sorted(expected)
            assert await is_empty(consumer)
