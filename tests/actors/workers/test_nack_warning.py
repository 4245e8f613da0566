"""A worker says when its handler's `nack` has used up a message's deliveries, and why the backoff did not apply."""

import math

import pytest
import trio

from actors import Child, DoNotRetry, one_for_one, open_system
from actors.mq import ChannelWorker, open_channels


@pytest.mark.parametrize(
    ("error", "failures", "dead", "warnings"),
    [
        (OSError("down"), math.inf, 50, 1),
        (None, math.inf, 50, 1),
        (DoNotRetry(), math.inf, 50, 0),
        (OSError(), 1, 0, 0),
    ],
    ids=["with an error", "without an error", "DoNotRetry", "recovers"],
)
async def test_dead_letters_from_nack_get_one_warning(autojump_clock, caplog, error, failures, dead, warnings):
    async def send_mail(message):
        if message.deliveries <= failures:
            await message.nack(error=error)

    async with open_system() as system:
        client = await system.enter(open_channels("embedded:"))
        async with client.producer("mail", retention=math.inf) as producer:
            await producer.put_many(range(50))
        await system.supervise(one_for_one(), Child(ChannelWorker(client, "mail", send_mail, concurrency=4)))
        await trio.sleep(5)
        assert len(await client.dead_letters("mail")) == dead
    assert ["backoff applies if the handler raises" in text for text in caplog.messages] == [True] * warnings
