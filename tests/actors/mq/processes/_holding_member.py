"""A channel member that `test_dead_consumers` kills. It keeps to the API of 0.1.0 with entities, to run there too.

Arguments: store URL, command. A consumer prints each payload, and acknowledges all except `hold`.
"""

import os
import sys
from pathlib import Path

import trio

import actors
from actors.mq import open_channels


async def main(url, command):
    assert Path(actors.__file__).is_relative_to(Path.cwd()), "the wrong version was imported"
    async with open_channels(url) as kv:
        if command == "produce":
            async with kv.producer("jobs") as producer:
                await producer.put_many([b"old"] * 10)
            return
        async with kv.consumer("jobs", dead_letters=command == "read") as consumer:
            if command == "fork":
                os.close(os.open(url.removeprefix("sqlite:"), os.O_RDONLY))  # releases POSIX locks
                if not os.fork():
                    os.close(1)
                    os.close(2)
                    os.read(0, 1)  # until the test ends
                    os._exit(0)
            print("up", flush=True)
            async for message in consumer:
                if message.payload != b"hold":
                    await message.ack()
                    await consumer.flush()
                print(message.payload.decode(), flush=True)


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
