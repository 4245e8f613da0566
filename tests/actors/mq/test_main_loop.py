"""In a shutdown, the main function leaves a producer's or consumer's block only after the actors have drained."""

from __future__ import annotations

from contextlib import nullcontext

import pytest
import trio

from actors import ActorStopped, open_system
from actors.mq import open_channels


@pytest.mark.parametrize("ending", ["break", "refused send"])
@pytest.mark.parametrize("last", ["producer", "consumer"])
async def test_handlers_can_put_and_acknowledge_after_the_loop_has_ended(autojump_clock, ending, last):
    finished = []

    async def forwarder(inbox, output):
        async for message in inbox:
            await trio.sleep(0.5)
            await output.put(message.payload)
            await message.ack()
            finished.append(message.payload)

    with pytest.raises(ActorStopped) if ending == "refused send" else nullcontext():
        async with (
            open_system() as system,
            open_channels("embedded:", system=system) as client,
            client.producer("input") as source,
            client.consumer("input") as consumer,
            client.producer("output") if last == "producer" else nullcontext(source) as output,
        ):
            ref = await system.spawn(forwarder, output)
            for number in range(10):
                await source.put(number)
                ref.tell(await consumer.get())
            system.drain()
            await system.stopping.wait()
            if ending == "refused send":
                await trio.sleep(0.1)
                await ref.send(None)
    assert finished == list(range(10))
    assert system.report.is_healthy()


async def test_other_error_leaves_the_block_at_once(autojump_clock):
    async def slow(inbox):
        async for seconds in inbox:
            await trio.sleep(seconds)

    began = trio.current_time()
    with pytest.raises(KeyError):
        async with open_system() as system, open_channels("embedded:", system=system) as client, client.producer("a"):
            (await system.spawn(slow)).tell(20)
            system.drain()
            await system.stopping.wait()
            raise KeyError
    assert trio.current_time() - began < 5
