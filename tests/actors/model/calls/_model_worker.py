"""An actor with every kind of method, which does what each message says and records it."""

import json
import time
from collections.abc import AsyncIterator
from contextlib import aclosing, contextmanager, suppress
from itertools import count
from pathlib import Path

import attrs
import trio

from actors import Actor, ActorCrashed, ActorStopped, AskCycle, MailboxFull, MessageDropped, batched, method
from tests.actors._systems import Crash

TICK = 0.0005
"""The unit of all durations, in seconds. It is short, because programs also run on the real clock."""


class Declined(Exception):
    """The declared error."""


@attrs.frozen
class Order:
    """The actions of a handler for one message."""

    number: int
    """Positive for a client, negative for a timer, and 0 for an actor that asks itself."""
    ticks: int = 0
    """The duration of the call, or of each item. 0 is one checkpoint, and -1 does not await."""
    items: int = 0
    ending: str = "return"
    """Or `decline` or `crash`. A batch also has `decline_item`."""
    effect: str = ""
    """`become`, `timer`, `ask_self`, `slow_cleanup`, `drain` or `stop`."""


@attrs.define
class Run:
    """One run of a handler. `began` and `ended` are positions in the `Journal`."""

    actor: str
    method: str
    numbers: list[int]
    began: int
    ended: int | None = None
    ending: str = "cancelled"
    yielded: int = 0


class Journal:
    """The runs of all handlers in a program."""

    def __init__(self):
        self._runs = {}
        self.now = count().__next__

    @property
    def runs(self):
        return list(self._runs.values())

    def record(self, run):
        """Call this when a run begins, and again when it ends."""
        self._runs[run.began] = run


class FileJournal:
    """A `Journal` that processes share."""

    now = staticmethod(time.monotonic_ns)

    def __init__(self, path):
        self.path = Path(path)

    @property
    def runs(self):
        lines = self.path.read_text().splitlines() if self.path.exists() else []
        return list({run.began: run for run in (Run(**json.loads(line)) for line in lines)}.values())

    def record(self, run):
        with self.path.open("a") as file:
            print(json.dumps(attrs.asdict(run)), file=file)


async def pause(ticks):
    if ticks >= 0:
        await trio.sleep(ticks * TICK)


class Worker(Actor):
    def __init__(self, journal: str):
        """`journal` is a `Journal`, or for a child process, the path of a `FileJournal`."""
        self.journal = FileJournal(journal) if isinstance(journal, str) else journal

    @contextmanager
    def recording(self, name, *orders):
        run = Run(self.context.path, name, [order.number for order in orders], self.journal.now())
        self.journal.record(run)
        try:
            for order in orders:
                self.begin(order)
            yield run
            endings = {order.ending for order in orders}
            run.ending = next((each for each in ("crash", "decline") if each in endings), "return")
            if run.ending != "return":
                raise Crash() if run.ending == "crash" else Declined()
        finally:
            run.ended = self.journal.now()
            self.journal.record(run)

    def begin(self, order):
        if order.effect == "become":
            self.context.become(Worker(self.journal), replace=True)
        elif order.effect == "timer":
            name = ("quick", "overlap", "alone", "batch", "overlap_batch")[order.number % 5]
            with suppress(ActorStopped):
                self.context.send_after(TICK, getattr(Worker, name)(Order(-order.number, order.ticks)))
        elif order.effect in ("drain", "stop"):
            getattr(self.context, order.effect)()

    async def work(self, name, *orders):
        with self.recording(name, *orders):
            await self.step(orders[0])
        return [Declined() if order.ending == "decline_item" else order.number for order in orders]

    async def step(self, order):
        await pause(order.ticks)
        if order.effect == "ask_self":
            with suppress(AskCycle, MailboxFull, MessageDropped, ActorStopped, ActorCrashed, Declined):
                name = ("quick", "slow", "overlap", "batch", "overlap_batch", "alone")[order.number % 6]
                await self.context.ref.ask(getattr(Worker, name)(Order(0, order.ticks)))

    async def clean_up(self, order):
        if order.effect == "slow_cleanup":
            with trio.CancelScope(shield=True):
                await pause(2)

    async def generate(self, name, order):
        with self.recording(name, order) as run:
            try:
                for index in range(order.items):
                    await self.step(order)
                    run.yielded += 1
                    yield order.number, index
            finally:
                await self.clean_up(order)

    @method(raises=Declined)
    def quick(self, order: Order) -> int:
        with self.recording("quick", order):
            return order.number

    @method(raises=Declined)
    async def slow(self, order: Order) -> int:
        return (await self.work("slow", order))[0]

    @method(raises=Declined, concurrent=2)
    async def overlap(self, order: Order) -> int:
        return (await self.work("overlap", order))[0]

    @method(raises=Declined, concurrent=1, shield=True)
    async def shielded(self, order: Order) -> int:
        return (await self.work("shielded", order))[0]

    @method(raises=Declined, exclusive=True)
    async def alone(self, order: Order) -> int:
        return (await self.work("alone", order))[0]

    @batched(3, raises=Declined)
    async def batch(self, order: list[Order]) -> list[int | Exception]:
        return await self.work("batch", *order)

    @batched(3, linger=3 * TICK, raises=Declined)
    async def lingering_batch(self, order: list[Order]) -> list[int | Exception]:
        return await self.work("lingering_batch", *order)

    @batched(3, linger=2 * TICK, raises=Declined, concurrent=2)
    async def overlap_batch(self, order: list[Order]) -> list[int | Exception]:
        return await self.work("overlap_batch", *order)

    @method(raises=Declined)
    async def walk(self, order: Order) -> AsyncIterator[tuple[int, int]]:
        async with aclosing(self.generate("walk", order)) as items:
            async for item in items:
                yield item

    @method(raises=Declined, ahead=3)
    async def walk_ahead(self, order: Order) -> AsyncIterator[tuple[int, int]]:
        async with aclosing(self.generate("walk_ahead", order)) as items:
            async for item in items:
                yield item

    @method(raises=Declined, exclusive=True)
    async def walk_alone(self, order: Order) -> AsyncIterator[tuple[int, int]]:
        async with aclosing(self.generate("walk_alone", order)) as items:
            async for item in items:
                yield item

    @method(raises=Declined, concurrent=2)
    async def follow(self, order: Order) -> AsyncIterator[tuple[int, int]]:
        async with aclosing(self.generate("follow", order)) as items:
            async for item in items:
                yield item

    @method(raises=Declined, concurrent=1, ahead=2)
    async def follow_ahead(self, order: Order) -> AsyncIterator[tuple[int, int]]:
        async with aclosing(self.generate("follow_ahead", order)) as items:
            async for item in items:
                yield item


SLOTS = {"overlap": 2, "shielded": 1, "overlap_batch": 2, "follow": 2, "follow_ahead": 1}
EXCLUSIVE = ("alone", "walk_alone")
BATCHED = ("batch", "lingering_batch", "overlap_batch")
AHEAD = {"walk": 0, "walk_ahead": 3, "walk_alone": 0, "follow": 0, "follow_ahead": 2}
"""The streaming methods."""
METHODS = tuple(dict.fromkeys(("quick", "slow", *SLOTS, *EXCLUSIVE, *BATCHED, *AHEAD)))
