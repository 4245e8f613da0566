"""A producer and a consumer of one channel, which run on this version and on the last release.

Its argument is the store's URL. It prints each message that it gets as JSON. A line `FIRST END` on stdin puts those
numbers, and EOF stops it between two messages.
"""

import json
import sys
from math import inf

import trio

from actors.mq import open_channels


def report(**event):
    print(json.dumps(event), flush=True)


async def consume(consumer, has_ended):
    while not has_ended.is_set():
        with trio.move_on_after(0.1) as idle:
            message = await consumer.get()
        if not idle.cancelled_caught:
            report(number=message.payload["number"])
            await message.ack()
            await trio.sleep(0.02)  # This leaves a backlog for each handover.


async def main(url):
    has_ended = trio.Event()
    async with (
        open_channels(url) as client,
        client.producer("orders", retention=inf) as producer,
        client.consumer("orders") as consumer,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(consume, consumer, has_ended)
        report(ready=True)
        while line := await trio.to_thread.run_sync(sys.stdin.readline):
            first, end = map(int, line.split())
            for number in range(first, end):
                padding = bytes(20_000 if number % 10 == 0 else 0)  # A large payload is stored apart from its record.
                await producer.put({"number": number, "padding": padding}, delay=0.5 if number % 7 == 0 else 0)
            report(enqueued=end)
        has_ended.set()


if __name__ == "__main__":
    trio.run(main, sys.argv[1])
