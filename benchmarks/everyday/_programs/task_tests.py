"""The tests of `actor_tests.py`, with a Trio task and two channels in place of the actor."""

import os

import pytest
import trio


async def double(requests, replies):
    async for number in requests:
        await replies.send(2 * number)


@pytest.mark.trio
@pytest.mark.parametrize("number", range(int(os.environ["TESTS"])))
async def test_double(nursery, autojump_clock, number):
    to_task, requests = trio.open_memory_channel(1)
    replies, from_task = trio.open_memory_channel(1)
    nursery.start_soon(double, requests, replies)
    await to_task.send(number)
    assert await from_task.receive() == 2 * number
