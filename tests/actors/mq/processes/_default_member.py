"""Channel members with the default retention, for `test_default_retention`. They run on this version and on a release.

Its arguments are the URLs of the two stores. It leaves a dead letter and a backlog, and holds message 1. A line on
stdin acknowledges that, puts message 10 and closes.
"""

import importlib
import sys

import trio

from actors.mq import open_channels
from leases import StoreLimits

TTL = 5
LIMITS = StoreLimits(min_ttl=2)


def message(number):
    """Return a message. Every other one is too large to be stored inline."""
    return {"number": number, "padding": bytes(20_000 if number % 2 == 0 else 0)}


async def main(control, payload):
    if control.startswith("etcd"):
        importlib.import_module("etcd3")  # Release 0.10.0 counts this import against its first call's timeout.
    async with open_channels(control, payload=payload or None, limits=LIMITS) as client:
        await use(client)
        print("closed", flush=True)


async def use(client):
    async with (
        client.producer("jobs", ttl=TTL, max_deliveries=2) as producer,
        client.consumer("jobs") as consumer,
    ):
        await producer.put(message(0))
        for _ in range(2):
            await (await consumer.get()).nack()
        await consumer.flush()
        await producer.put_many(map(message, range(1, 10)))
        held, members = await consumer.get(), (producer.member, consumer.member)
        print("holding", flush=True)
        await trio.to_thread.run_sync(sys.stdin.readline)
        await held.ack()
        await consumer.flush()
        await producer.put(message(10))
        assert (producer.member, consumer.member) == members


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
