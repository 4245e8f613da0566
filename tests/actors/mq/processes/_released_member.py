"""A channel member that `test_upgrade` runs on earlier code. `write` runs on commit 859bd7e, with its names.

Arguments: etcd URL, Redis URL, command. It prints one line per event: its name and a message number.
"""

import importlib
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

import trio

import actors
from actors import mq
from actors.mq import ChannelBroken, ChannelClosed, Outgoing
from leases import StoreLimits

LIMITS = StoreLimits(min_ttl=2)
TTL = 8


def outgoing(number, **options):
    """Return a message. Every fifth one has its own value in Redis; the others are inline or in bundles."""
    return Outgoing(b"%05d" % number * (60 if number % 5 else 2000), {"number": number}, **options)


def number_of(message):
    number = message.headers["number"]
    assert message.payload == outgoing(number).payload
    return number


async def write(open_client):
    """Leave 0 as a dead letter, 1 and 3 unsettled, 2 and 4 acknowledged, and 5 to 301 undelivered."""
    async with open_client() as kv, kv.producer("jobs", ttl=TTL, capacity=500, max_deliveries=3) as producer:
        await producer.put_many(map(outgoing, range(5)))
        async with kv.consumer("jobs") as consumer:
            for _ in range(3):
                await (await consumer.get()).nack()
            for _ in range(4):
                if number_of(message := await consumer.get()) in (2, 4):
                    await message.ack()
        await producer.put_many(map(outgoing, range(5, 300)))
        await producer.put_many([outgoing(300, priority=5), outgoing(301, delay=1, ttl=3600)])


async def serve(open_client):
    """Produce and consume until killed.

    Raising the retention closes the release's handles. Its client caches the channel's old lease for producers, so
    each attempt uses a new client, as a restarted process would.
    """
    numbers = iter(range(10_000, 100_000))

    async def produce(producer):
        for number in numbers:
            await producer.put_many([outgoing(number)])
            print("put", number, flush=True)
            await trio.sleep(0.1)

    async def consume(consumer):
        async for message in consumer:
            print("got", number_of(message), flush=True)
            with suppress(mq.DeliveryEnded):
                await message.ack()

    async def keep_open(open_handle, use):
        while True:
            with suppress(ChannelClosed, ChannelBroken):
                async with open_client() as kv, open_handle(kv, "jobs", ttl=TTL) as handle:
                    await use(handle)
            await trio.sleep(0.1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_open, mq.ChannelClient.producer, produce)
        nursery.start_soon(keep_open, mq.ChannelClient.consumer, consume)


async def main(etcd, redis, command):
    assert Path(actors.__file__).is_relative_to(Path.cwd()), "the released code was not imported"
    importlib.import_module("etcd3")  # the release counts this import against its first call's timeout
    run, open_client = (write, mq.open_kv_client) if command == "write" else (serve, mq.open_channels)
    await run(partial(open_client, etcd, payload=redis, limits=LIMITS))


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
