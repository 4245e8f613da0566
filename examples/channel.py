"""Crash one of a channel's consumers, and verify that no message is lost.

    python -m examples.channel
    python -m examples.channel --messages 20000

Everything runs in this process, on the embedded stores. Two consumers are supervised workers. The third has its own
client, which is partitioned from the store to simulate `kill -9`. When its lease expires, the workers receive its
unacknowledged messages.
"""

import argparse
import logging
import sys
from collections import Counter
from functools import partial
from typing import Never

import attrs
import trio

import actors
from actors import Child, Inbox, System, one_for_one
from actors.mq import ChannelClient, ChannelWorker, Message, open_channels
from leases import MemoryPayloads, MemoryStore

TTL = 2
"""Seconds. Short to keep the example fast; use ten or more in production."""
PRODUCERS = ("ada", "ben")
CONSUMERS = ("cleo", "dora", "emil")


@attrs.define
class Tally:
    """Record of the messages that were put, and which consumer processed them."""

    put: set[bytes] = attrs.field(factory=set[bytes])
    done: Counter[bytes] = attrs.field(factory=Counter[bytes])
    by: Counter[str] = attrs.field(factory=Counter[str])
    redelivered: int = 0

    async def record(self, name: str, message: Message) -> None:
        assert isinstance(message.payload, bytes)
        self.done[message.payload] += 1
        self.by[name] += 1
        self.redelivered += message.deliveries > 1


async def produce(inbox: Inbox[Never], client: ChannelClient, count: int, tally: Tally) -> None:
    """Put `count` numbered messages, or fewer if a shutdown begins."""
    inbox.ready()
    async with client.producer("frames", ttl=TTL) as frames:
        for number in range(count):
            if inbox.context.stopping:
                return
            payload = f"{inbox.context.name} {number}".encode()
            await frames.put(payload)
            tally.put.add(payload)


async def crash(store: MemoryStore, payloads: MemoryPayloads, tally: Tally, after: int) -> None:
    """Process `after` messages, then lose the connection with more in flight."""
    name = CONSUMERS[0]
    connection = store.client(name)
    async with (
        open_channels(connection, payload=payloads, instance=name) as client,
        client.consumer("frames", ttl=TTL) as frames,
    ):
        while tally.by[name] < after:
            message = await frames.get()
            await tally.record(name, message)
            await message.ack()
        await frames.flush()
        held = await frames.get_many(20)
        connection.partition()  # the store gets no further acks or lease renewals
        print(f"{name} processed {tally.by[name]} messages, and died with {len(held)} in flight")


async def show(system: System, count: int) -> bool:
    """Run the producers and consumers. Return True if no message was lost."""
    tally = Tally()
    store, payloads = MemoryStore(), MemoryPayloads()
    print(f"{len(PRODUCERS)} producers put {count} messages each, {len(CONSUMERS)} consumers share them")
    client = await system.enter(open_channels(store, payload=payloads, instance="main"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(crash, store, payloads, tally, count // 10)
        consumers = await system.supervise(one_for_one(), name="consumers")
        for name in CONSUMERS[1:]:
            worker = ChannelWorker(client, "frames", partial(tally.record, name), ttl=TTL)
            await consumers.start(Child(worker, name=name))
        for name in PRODUCERS:
            await system.spawn(produce, client, count, tally, name=name)
        await system.wait_idle()  # The producers have finished, but this does not wait for the channel's backlog.
        while tally.done.keys() != tally.put:  # noqa: ASYNC110 (the workers run until the client closes)
            await trio.sleep(0.05)
        nursery.cancel_scope.cancel()
    lost, more = len(tally.put - tally.done.keys()), sum(tally.done.values()) - len(tally.done)
    for name in CONSUMERS:
        print(f"  {name} processed {tally.by[name]}")
    print(f"put {len(tally.put)}, done {len(tally.done)}, lost {lost}, done twice {more}")
    print(f"{tally.redelivered} were marked as possible redeliveries: the store cannot tell which {CONSUMERS[0]} saw")
    return not lost


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m examples.channel", description="Consumers crash, nothing is lost.")
    parser.add_argument("--messages", type=int, default=2000, help="messages per producer (default: 2000)")
    options = parser.parse_args()
    try:
        sys.exit(0 if actors.run(show, options.messages) else 1)
    except KeyboardInterrupt:
        sys.exit(130)  # the usual status after Ctrl-C, without a traceback


if __name__ == "__main__":
    logging.disable(logging.ERROR)  # hide the partitioned client's expected errors
    main()
