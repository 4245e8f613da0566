"""A random service for `test_ledger.py`, whose jobs call the actors beside its app, and the app's entities.

It prints `accepted job N ID` or `accepted call N` when the store has confirmed work, and `done N` when a job has ended.

    python -m tests.actors.app.ledger_service SEED URL produce|finish
"""

import itertools
import os
import sys
import time
from contextlib import AsyncExitStack
from random import Random

import trio

import actors
from actors import Actor, Call, method
from actors.app import App
from actors.entities import Entity

KEYS = 3


def note(*words):
    os.write(1, f"{' '.join(map(str, words))}\n".encode())  # One write, because several threads print.


class Account(Actor):
    def __init__(self, key=None):
        pass

    @method
    async def charge(self, seconds: float) -> None:
        await trio.sleep(seconds)


class Book(Entity[Call["Book"], list[int]]):
    @method
    def enter(self, number: int) -> None:
        self.state.append(number)

    @method
    def count(self) -> int:
        return len(self.state)


class Service:
    """A seed decides the options of the jobs, the way in which the app is opened, and what each call does."""

    def __init__(self, seed, url):
        self.seed, self.random, self.numbers = seed, Random(seed), itertools.count()
        self.app = app = App("ledger", url)
        app.entity(Book)
        app.actor(Account)
        self.has_actors = trio.Event()

        @app.job(retries=0, concurrency=self.random.choice([1, 2, 8]))
        async def bill(number: int, steps: list[str]) -> None:
            await self.has_actors.wait()
            for step in steps:
                await self.take(step, number)
            note("done", number)

        @app.job(retries=0, concurrency=self.random.choice([1, 4]))
        def audit(number: int) -> None:
            time.sleep(0.01)
            self.book(number).ask_sync(Book.count())
            note("done", number)

        self.bill, self.audit = bill, audit

    def book(self, number):
        return self.app.ref(Book, str(number % KEYS))

    async def take(self, step, number):
        match step:
            case "actor":
                await self.account.ask(Account.charge(0.002))
            case "keyed actor":
                await self.accounts.ask(number % KEYS, Account.charge(0.002))
            case "actor of the app":
                await self.app.ref(Account).ask(Account.charge(0.002))
            case "entity":
                await self.book(number).ask(Book.count())
            case "pause":
                await trio.sleep(0.03)

    async def submit(self, kind=None):
        """Hand one piece of work to the app."""
        number, random = next(self.numbers), self.random
        match kind or random.choice(["bill", "bill", "bill", "audit", "send", "ask"]):
            case "bill":
                steps = random.sample(["actor", "keyed actor", "actor of the app", "entity", "pause"], k=3)
                job = self.bill.options(lock=str(number % KEYS)) if random.random() < 0.2 else self.bill
                note("accepted job", number, await job.enqueue(number, steps))
            case "audit":
                note("accepted job", number, await self.audit.enqueue(number))
            case verb:
                await getattr(self.book(number), verb)(Book.enter(number))
                note("accepted call", number)

    async def main(self, system, produces):
        service, manager = self, self.app.open()

        class Owner(Actor):
            async def started(self):
                await self.context.enter(manager)

        class Orders(Actor):
            """Its backlog and its hook keep the app working after the other actors have stopped."""

            @method
            async def place(self) -> None:
                await trio.sleep(0.005)
                await service.submit()

            async def stopping(self, reason):
                for _ in range(8 * produces):
                    await service.submit("bill")
                    await trio.sleep(service.random.uniform(0, 0.1))

        async with AsyncExitStack() as stack:
            match self.seed % 3:
                case 0:
                    await system.enter(manager)
                case 1:
                    await stack.enter_async_context(manager)
                case 2:
                    await system.spawn(Owner)
            self.account, self.accounts = await system.spawn(Account), await system.per_key(Account)
            self.has_actors.set()
            orders = await system.spawn(Orders)
            note("ready")
            while produces and not system.stopping.is_set():
                for _ in range(self.random.randrange(3) if orders.depth < 10 else 0):
                    await orders.send(Orders.place())
                await self.submit()
            await system.wait_stopped()


if __name__ == "__main__":
    seed, url, role = sys.argv[1:]
    actors.run(Service(int(seed), url).main, role == "produce", service=True)
