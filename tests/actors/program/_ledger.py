"""Random programs that write down each piece of work that they have accepted, finished or seen fail."""

import random
from collections.abc import AsyncIterator
from contextlib import suppress
from itertools import count

import attrs
import trio

from actors import Actor, ActorError, Child, Mailbox, Topic, batched, keep_restarting, method, one_for_one
from tests.actors._systems import Crash

HOSTS = ("spawned", "restarted", "given up", "pool", "keys", "function")
METHODS = ("plain", "overlap", "collect")
ENDS = ("return", "wait_idle", "signal")


@attrs.frozen
class Item:
    """A piece of work. Its handler sleeps, takes `step`, and only then counts as done."""

    number: int
    ticks: int
    step: str | None = None
    target: int = 0
    method: str = "plain"
    next: Item | None = None


@attrs.frozen
class Program:
    hosts: tuple[str, ...]
    inputs: tuple[tuple[int, str, int, Item], ...]
    """The pause before each input, the way to send it, its recipient and the item."""
    drained: tuple[int, int] | None
    """The number of the input before which the program drains an actor, and that actor."""
    end: str
    last_pause: int


def random_program(seed):
    rng, numbers = random.Random(seed), count()
    hosts = tuple(rng.choices(HOSTS, k=rng.randint(1, 4)))
    faults = rng.choice((0, 0, 0.1, 0.3))

    def item(at, depth, may_crash=True):
        number, ticks, how = next(numbers), rng.choice((0, 0, 1, 3)), rng.choice(METHODS)
        if may_crash and rng.random() < faults and hosts[at] != "spawned":
            return Item(number, ticks, "return" if hosts[at] == "function" else "crash", method=how)
        step = rng.choice((None, "tell", "send", "ask", "task", "retry", "self")) if depth else None
        if step in ("task", "retry", "self"):
            return Item(number, ticks, step, at, "plain", item(at, 0, may_crash=False))
        if step is None or at == 0:
            return Item(number, ticks, method=how)
        target = rng.randrange(at)  # Only to earlier actors, so that no wait is part of a cycle.
        return Item(number, ticks, step, target, how, item(target, depth - 1))

    inputs = []
    for _ in range(rng.randint(1, 15)):
        at = rng.randrange(len(hosts))
        how = rng.choice(("tell", "tell", "send", "send", "publish", "ask", "impatient", "stream"))
        inputs.append((rng.choice((0, 0, 0, 1, 2)), how, at, item(at, 2)))
    drained = (rng.randrange(len(inputs)), rng.randrange(len(hosts))) if rng.random() < 0.2 else None
    return Program(hosts, tuple(inputs), drained, rng.choice(ENDS), rng.choice((0, 1, 4)))


class Worker(Actor):
    def __init__(self, ledger):
        self.ledger = ledger

    @method
    async def plain(self, item: Item) -> None:
        await self.ledger.handle(self.context, item)

    @method(concurrent=3)
    async def overlap(self, item: Item) -> None:
        await self.ledger.handle(self.context, item)

    @batched(3)
    async def collect(self, items: list[Item]) -> None:
        try:
            for item in items:
                await self.ledger.handle(self.context, item)
        except Crash:
            self.ledger.crashed.update(item.number for item in items)
            raise

    @method
    async def parts(self, item: Item) -> AsyncIterator[None]:
        yield
        is_retry = item.step == "retry"  # A timer cannot repeat a stream.
        await self.ledger.handle(self.context, attrs.evolve(item, step="task") if is_retry else item)


async def function(inbox, ledger):
    async for item in inbox:
        await ledger.handle(inbox.context, item)
        if item.step == "return":
            return


class Ledger:
    """One run of a program. A tick lasts `tick` seconds."""

    def __init__(self, program, tick):
        self.program, self.tick, self.refs = program, tick, []
        self.accepted = {}
        """For each number, the path of its recipient and the way in which it was sent."""
        self.done, self.failed, self.excused = [], set(), set()
        self.crashed = set()
        """The items of the calls that have raised."""
        self.letters_before_shutdown = 0

    @property
    def lost(self):
        settled = {*self.done, *self.failed, *self.excused}
        return {number: entry for number, entry in self.accepted.items() if number not in settled}

    async def run(self, system, send_signal):
        for index, host in enumerate(self.program.hosts):
            self.refs.append(await self._start(system, host, f"host{index}"))
        async with trio.open_nursery() as nursery:
            for index, (pause, how, at, item) in enumerate(self.program.inputs):
                await trio.sleep(pause * self.tick)
                if self.program.drained is not None and self.program.drained[0] == index:
                    nursery.start_soon(self._drain, self.program.drained[1])
                nursery.start_soon(self._send, how, at, item)
            await trio.sleep(self.program.last_pause * self.tick)
            if self.program.end == "signal":
                await send_signal()
        if self.program.end == "wait_idle":
            await system.wait_idle()

    async def _start(self, system, host, name):
        mailbox = Mailbox(4)
        match host:
            case "spawned":
                return await system.spawn(Worker, self, name=name, mailbox=mailbox)
            case "function":
                return await system.spawn(function, self, name=name, mailbox=mailbox)
            case "pool":
                return await system.pool(Worker, self, size=2, name=name, mailbox=mailbox, strategy=keep_restarting())
            case "keys":
                return await system.per_key(lambda _key: Worker(self), name=name, mailbox=mailbox)
        strategy = keep_restarting() if host == "restarted" else one_for_one(on={Crash: "stop"})
        return await (await system.supervise(strategy)).start(Child(Worker, self, name=name, mailbox=mailbox))

    async def _drain(self, at):
        if self.program.hosts[at] in ("spawned", "function"):
            await self.refs[at].drain()

    def _message(self, at, item):
        return item if self.program.hosts[at] == "function" else getattr(Worker, item.method)(item)

    async def _send(self, how, at, item):
        host, ref, message = self.program.hosts[at], self.refs[at], self._message(at, item)
        key = (item.number % 2,) if host == "keys" else ()
        if (host == "function" and how in ("ask", "impatient", "stream")) or (key and how == "publish"):
            how = "send"
        is_drained = self.program.drained is not None and self.program.drained[1] == at
        if is_drained and host in ("spawned", "function"):
            self.excused.add(item.number)  # The program has asked that actor to stop.
        try:
            match how:
                case "tell":
                    ref.tell(*key, message)
                case "send":
                    await ref.send(*key, message)
                case "publish":
                    (topic := Topic("items")).subscribe(ref)
                    if not topic.publish(message) and not ref.depth:
                        return  # A stopped actor is no subscriber.
                case "stream":
                    async with ref.stream(*key, Worker.parts(item)) as parts:
                        assert [part async for part in parts] == [None]
                case _:
                    await ref.ask(*key, message, timeout=self.tick if how == "impatient" else None)
        except ActorError, trio.TooSlowError:
            self.failed.add(item.number)
        else:
            self.accepted[item.number] = f"host{at}", how

    async def handle(self, context, item):
        await trio.sleep(item.ticks * self.tick)
        if item.step == "crash":
            self.crashed.add(item.number)
            raise Crash
        if item.step in ("tell", "send", "ask"):
            await self._send(item.step, item.target, item.next)
        elif item.step in ("task", "retry", "self"):
            with suppress(ActorError):
                self._continue(context, item)
                self.accepted[item.next.number] = f"host{item.target}", item.step
        self.done.append(item.number)

    def _continue(self, context, item):
        message = self._message(item.target, attrs.evolve(item.next, method="plain"))
        if item.step == "task":
            context.start_soon(self.handle, context, item.next)
        elif item.step == "self":
            context.ref.tell(message)
        else:
            context.send_after(self.tick, message)
