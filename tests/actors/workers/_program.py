"""A worker process that runs on this version and on 0.1.0 with entities or later. It prints each job that it starts."""

import math
import os
import signal
import sys

import trio

from actors import Child, one_for_one, open_system
from actors.mq import ChannelWorker, open_channels


async def handle(message):
    print(message.payload, flush=True)
    if message.payload == "poison":
        await trio.sleep(0.5)
        os.kill(os.getpid(), signal.SIGKILL)
    if message.payload == "bad":
        raise ValueError("no such customer")
    await trio.sleep(1)


async def main(url, command):
    async with open_system() as system, open_channels(url, system=system) as kv:
        if command == "dead letters":
            async with kv.consumer("jobs", dead_letters=True) as dead:
                for _ in range((await kv.channel("jobs")).dead_letters.messages):
                    print((await dead.get()).payload, flush=True)
            return
        await system.supervise(
            one_for_one(), Child(ChannelWorker(kv, "jobs", handle, concurrency=4, retention=math.inf))
        )
        while (await kv.channel("jobs")).messages:  # noqa: ASYNC110
            await trio.sleep(0.1)


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
