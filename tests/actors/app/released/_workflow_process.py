"""A process with workflows, which runs on this version and on every commit since 6c548342.

Its arguments are the store's URL and the jobs to serve. It prints each run of a job as JSON. A line `FIRST END` on
stdin starts those orders, `FIRST END read` prints their steps, and EOF stops it.
"""

import json
import sys
from dataclasses import dataclass

import trio

from actors import Request, handles
from actors.app import App, JobEnded
from actors.entities import Entity


@dataclass
class Place:
    pass


@dataclass
class Note:
    text: str


@dataclass
class Read(Request[list[str]]):
    pass


def report(**event):
    print(json.dumps(event), flush=True)


app = App("shop")


@app.job(capacity=5)
async def charge(number: int):
    report(number=2 * number)


@app.job
async def ship(number: int):
    report(number=2 * number + 1)


@app.entity
class Order(Entity[Place | JobEnded | Note | Read, list[str]]):
    @handles(Place)
    def place(self, msg):
        self.enqueue(charge.options(lock=self.key, delay=int(self.key) % 2 * 0.1), int(self.key))

    @handles(JobEnded)
    def ended(self, msg):
        self.state.append(msg.name)
        if msg.name == "charge":
            self.enqueue(ship, int(self.key))
        else:
            self.tell(Order, self.key, Note("told"))

    @handles(Note)
    def note(self, msg):
        self.state.append(msg.text)
        if msg.text == "told":
            self.remind("close", Note("closed"), after=0.05)

    @handles(Read)
    def read(self, msg):
        return self.state


async def main(url, jobs):
    async with app.open(store=url, jobs=jobs):
        report(ready=True)
        while line := await trio.to_thread.run_sync(sys.stdin.readline):
            first, end, *is_read = line.split()
            orders = [app.ref(Order, str(number)) for number in range(int(first), int(end))]
            if is_read:
                for order in orders:
                    while "closed" not in await order.ask(Read()):  # noqa: ASYNC110
                        await trio.sleep(0.05)
                report(steps=[await order.ask(Read()) for order in orders])
            else:
                for order in orders:
                    await order.send(Place(), request_id="place")
                report(enqueued=int(end))


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
