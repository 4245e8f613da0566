"""A host and a caller for `test_fatal_requests.py`. Every release that has outside requests can run it."""

import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import trio

from actors import Request, handles
from actors.app import App
from actors.entities import Entity

TIMEOUT = 150
"""Seconds for each request. On PostgreSQL, it takes several to notice each process that a fatal one has stopped."""

app = App("fatal", None)


@dataclass
class Add(Request[int]):
    amount: int
    seconds: float = 0.0


@dataclass
class Strike(Request[int]):
    how: str


def note(text):
    with Path(os.environ["NOTES"]).open("a") as file:
        print(text, file=file)


@app.entity
class Counter(Entity[Add | Strike, int]):
    stored_name = "Counter"

    @handles(Add)
    async def add(self, msg):
        self.state += msg.amount
        await trio.sleep(msg.seconds)
        return self.state

    @handles(Strike)
    async def strike(self, msg):
        self.state += 1000
        await trio.sleep(0.3)  # Its neighbors arrive meanwhile.
        note(os.getpid())
        if msg.how == "blocks":
            time.sleep(3600)  # noqa: ASYNC251
        os.kill(os.getpid(), signal.SIGKILL)


def ask(key, msg):
    try:
        return app.ref(Counter, key).ask_sync(msg, timeout=TIMEOUT)
    except Exception as error:
        return type(error).__name__


def call(how):
    """Print the outcomes of a fatal request, of its neighbors, and of a later read of each key."""
    keys = ["fatal", "fatal", "b", "c", "d"]
    ask("fatal", Add(0))
    with ThreadPoolExecutor(6) as pool:
        fatal = pool.submit(ask, "fatal", Strike(how))
        time.sleep(0.1)
        neighbors = [*pool.map(lambda key: ask(key, Add(1, 0.4)), keys)]
    print(fatal.result(), *sorted(map(str, neighbors)), "|", *(ask(key, Add(0)) for key in keys[1:]))


async def host():
    async with app.open():
        print("ready", flush=True)
        await trio.sleep_forever()


if __name__ == "__main__":
    trio.run(host) if sys.argv[1] == "host" else call(sys.argv[1])
