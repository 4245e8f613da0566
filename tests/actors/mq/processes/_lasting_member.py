"""A producer and consumer of a channel that never expires. It must use only the API of 0.4.0.

Arguments: the store's URL, and its first number. It prints one line per event: its name and a message number.
"""

import math
import sys
from contextlib import suppress
from itertools import count

import trio

from actors.mq import ChannelError, open_channels
from leases import LeasesError


async def main(url, first):
    async def produce(producer):
        for number in count(int(first)):
            with suppress(ChannelError, LeasesError):
                await producer.put(b"%08d" % number * (1 if number % 3 else 2000))
                print("put", number, flush=True)
            await trio.sleep(0.05)

    async with (
        open_channels(url) as client,
        client.producer("jobs", retention=math.inf) as producer,
        client.consumer("jobs") as consumer,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(produce, producer)
        async for message in consumer:
            print("got", int(message.payload[:8]), flush=True)
            with suppress(ChannelError):
                await message.ack()


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
