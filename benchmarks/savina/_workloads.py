"""The workloads, as Tenure actors with default settings. The Python peers run the same handlers."""

import math
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from actors import Actor, Request, handles

type AnySystem = Any
type AnyActor = Any
"""A `System` and a `Ref`, or what stands for them in a peer."""


class Latch:
    """Sums `left` results, and then sets an event of any library."""

    def __init__(self, event: Any) -> None:
        self.event, self.left, self.results = event, 1, list[int]()

    def add(self, value: int) -> None:
        self.results.append(value)
        if len(self.results) >= self.left:
            self.event.set()

    async def wait(self) -> int:
        if (waiting := self.event.wait()) is not True:
            await waiting
        return sum(self.results)


type Workload = Callable[[AnySystem, Latch, int], Awaitable[int]]
"""A function that takes a size and returns the number of operations."""

WORKLOADS: Final[dict[str, tuple[Workload, int]]] = {}
"""By name, with their default sizes."""


def workload(size: int) -> Callable[[Workload], Workload]:
    """Register a workload."""

    def register(run: Workload) -> Workload:
        WORKLOADS[run.__name__] = run, size
        return run

    return register


class Go:
    pass


@dataclass
class Ping:
    sender: AnyActor


class Pong:
    pass


class Get(Request[int]):
    pass


# -- ping-pong, by tell and by ask


class Ponger(Actor[Ping | Get]):
    @handles(Ping)
    def ping(self, msg: Ping) -> None:
        msg.sender.tell(Pong())

    @handles(Get)
    def get(self, msg: Get) -> int:
        return 1


class AsyncPonger(Actor[Get]):
    @handles(Get)
    async def get(self, msg: Get) -> int:
        return 1


class Pinger(Actor[Pong | Go]):
    def __init__(self, other: AnyActor, left: int, latch: Latch) -> None:
        self.other, self.left, self.latch = other, left, latch

    @handles(Pong)
    def pong(self, msg: Pong) -> None:
        if self.left:
            self.left -= 1
            self.other.tell(Ping(self.context.ref))
        else:
            self.latch.add(1)

    @handles(Go)
    async def ask_all(self, msg: Go) -> None:
        total = 0
        for _ in range(self.left):
            total += await self.other.ask(Get())
        self.latch.add(total)


@workload(4000)
async def ping_pong(system: AnySystem, latch: Latch, size: int) -> int:
    (await system.spawn(Pinger, await system.spawn(Ponger), size, latch)).tell(Pong())
    await latch.wait()
    return 2 * size


@workload(4000)
async def ask_def(system: AnySystem, latch: Latch, size: int, body: type = Ponger) -> int:
    (await system.spawn(Pinger, await system.spawn(body), size, latch)).tell(Go())
    assert await latch.wait() == size
    return 2 * size


@workload(4000)
async def ask_async(system: AnySystem, latch: Latch, size: int) -> int:
    return await ask_def(system, latch, size, AsyncPonger)


# -- counting and fork-join throughput. They need `send`: the 1,001st `tell` raises MailboxFull.


class Counter(Actor[int | Get]):
    total = 0

    @handles(int)
    def add(self, msg: int) -> None:
        self.total += msg

    @handles(Get)
    def get(self, msg: Get) -> int:
        return self.total


@workload(30000)
async def counting(system: AnySystem, latch: Latch, size: int) -> int:
    counter = await system.spawn(Counter)
    for _ in range(size):
        await counter.send(1)
    assert await counter.ask(Get()) == size
    return size


@workload(1500)
async def fork_join_throughput(system: AnySystem, latch: Latch, size: int) -> int:
    counters = [await system.spawn(Counter) for _ in range(20)]
    for _ in range(size):
        for counter in counters:
            await counter.send(1)
    assert [await counter.ask(Get()) for counter in counters] == [size] * 20
    return 20 * size


class Producer(Actor[Go]):
    def __init__(self, counter: AnyActor, latch: Latch, messages: int) -> None:
        self.counter, self.latch, self.messages = counter, latch, messages

    @handles(Go)
    async def go(self, msg: Go) -> None:
        for _ in range(self.messages):
            await self.counter.send(1)
        self.latch.add(1)


async def send_to_one(system: AnySystem, latch: Latch, size: int, senders: int) -> int:
    """Divide `200 * size` messages among `senders`."""
    latch.left, share = senders, 200 * size // senders
    counter = await system.spawn(Counter)
    for producer in [await system.spawn(Producer, counter, latch, share) for _ in range(senders)]:
        producer.tell(Go())
    await latch.wait()
    assert await counter.ask(Get()) == share * senders
    return share * senders


@workload(50)
async def many_to_one(system: AnySystem, latch: Latch, size: int) -> int:
    return await send_to_one(system, latch, size, senders=size)


ONE_SENDER: Final[dict[str, tuple[Workload, int]]] = {"one_to_one": (partial(send_to_one, senders=1), 50)}
"""The messages of `many_to_one` from a single sender. Only Tenure runs this."""


# -- thread ring


class Link(Actor[int]):
    def __init__(self, ring: list[AnyActor], successor: int, latch: Latch) -> None:
        self.ring, self.successor, self.latch = ring, successor, latch

    @handles(int)
    def token(self, msg: int) -> None:
        if msg:
            self.ring[self.successor].tell(msg - 1)
        else:
            self.latch.add(1)


@workload(100)
async def thread_ring(system: AnySystem, latch: Latch, size: int) -> int:
    ring = []
    for index in range(size):
        ring.append(await system.spawn(Link, ring, (index + 1) % size, latch))
    ring[0].tell(100 * size)
    await latch.wait()
    return 100 * size


# -- fork-join create and skynet. An operation is the life of one actor.


class Once(Actor[Go]):
    def __init__(self, latch: Latch) -> None:
        self.latch = latch

    @handles(Go)
    def go(self, msg: Go) -> None:
        self.latch.add(1)
        self.context.stop()


@workload(2000)
async def fork_join_create(system: AnySystem, latch: Latch, size: int) -> int:
    latch.left = size
    for _ in range(size):
        (await system.spawn(Once, latch)).tell(Go())
    assert await latch.wait() == size
    return size


class Branch(Actor[Go | int]):
    def __init__(self, report: Callable[[int], None], leaves: int, width: int) -> None:
        self.report, self.leaves, self.width = report, leaves, width
        self.parts = []

    @handles(Go)
    async def go(self, msg: Go) -> None:
        if self.leaves == 1:
            self.report(1)
            self.context.stop()
            return
        for index in range(self.width):
            leaves = (self.leaves + index) // self.width
            (await self.context.spawn(Branch, self.context.ref.tell, leaves, self.width)).tell(Go())

    @handles(int)
    def part(self, msg: int) -> None:
        self.parts.append(msg)
        if len(self.parts) == self.width:
            self.report(sum(self.parts))
            self.context.stop()


@workload(1000)
async def skynet(system: AnySystem, latch: Latch, size: int, width: int = 10) -> int:
    if width > 2:  # Another number of leaves would leave branches without any.
        size = width ** round(math.log(size, width))
    (await system.spawn(Branch, latch.add, size, width)).tell(Go())
    assert await latch.wait() == size
    return (size * width - 1) // (width - 1)


@workload(500)
async def binary_tree(system: AnySystem, latch: Latch, size: int) -> int:
    """The shape of Savina's Fibonacci, with a size that can be scaled."""
    return await skynet(system, latch, size, 2)


# -- chameneos


@dataclass
class Meet:
    color: int
    sender: AnyActor


class Mall(Actor[Meet]):
    def __init__(self, left: int) -> None:
        self.left, self.waiting = left, None

    @handles(Meet)
    def meet(self, msg: Meet) -> None:
        if not self.left:
            msg.sender.tell(Pong())
        elif self.waiting is None:
            self.waiting = msg.sender
        else:
            self.left -= 1
            self.waiting.tell(msg)
            self.waiting = None


class Chameneo(Actor[Meet | int | Pong]):
    def __init__(self, mall: AnyActor, latch: Latch) -> None:
        self.mall, self.latch, self.color, self.meetings = mall, latch, 0, -1

    @handles(Meet)
    def meet(self, msg: Meet) -> None:
        color = -(self.color + msg.color) % 3
        msg.sender.tell(color)
        Chameneo.change(self, color)  # `self.change` is async in the subclass of `with_async_handlers`.

    @handles(int)
    def change(self, msg: int) -> None:
        self.color = msg
        self.meetings += 1
        self.mall.tell(Meet(msg, self.context.ref))

    @handles(Pong)
    def closed(self, msg: Pong) -> None:
        self.latch.add(self.meetings)


@workload(4000)
async def chameneos(system: AnySystem, latch: Latch, size: int) -> int:
    latch.left = 100
    mall = await system.spawn(Mall, size)
    for index, creature in enumerate([await system.spawn(Chameneo, mall, latch) for _ in range(100)]):
        creature.tell(index % 3)
    assert await latch.wait() == 2 * size
    return 4 * size


# -- big


class Neighbor(Actor[Ping | Pong]):
    def __init__(self, everyone: list[AnyActor], seed: int, latch: Latch) -> None:
        self.everyone, self.choose, self.latch, self.left = everyone, random.Random(seed).choice, latch, 100

    @handles(Ping)
    def ping(self, msg: Ping) -> None:
        msg.sender.tell(Pong())

    @handles(Pong)
    def pong(self, msg: Pong) -> None:
        if self.left:
            self.left -= 1
            self.choose(self.everyone).tell(Ping(self.context.ref))
        else:
            self.latch.add(1)


@workload(80)
async def big(system: AnySystem, latch: Latch, size: int) -> int:
    latch.left = size
    everyone = []
    for seed in range(size):
        everyone.append(await system.spawn(Neighbor, everyone, seed, latch))
    for neighbor in everyone:
        neighbor.tell(Pong())
    await latch.wait()
    return 200 * size


# -- dining philosophers. The number of refusals depends on the scheduler, so messages are counted.


@dataclass
class Hungry:
    seat: int
    sender: AnyActor


class Waiter(Actor[Hungry | int]):
    def __init__(self) -> None:
        self.eating = [False] * 20

    @handles(Hungry)
    def hungry(self, msg: Hungry) -> None:
        may_eat = self.eating[msg.seat] = not (self.eating[msg.seat - 1] or self.eating[(msg.seat + 1) % 20])
        msg.sender.tell(may_eat)

    @handles(int)
    def done(self, msg: int) -> None:
        self.eating[msg] = False


class Philosopher(Actor[bool]):
    def __init__(self, waiter: AnyActor, seat: int, meals: int, latch: Latch) -> None:
        self.waiter, self.seat, self.meals, self.latch, self.messages = waiter, seat, meals, latch, 0

    @handles(bool)
    def answer(self, msg: bool) -> None:
        self.messages += 2 + msg
        if msg:
            self.meals -= 1
            self.waiter.tell(self.seat)
        if self.meals:
            self.waiter.tell(Hungry(self.seat, self.context.ref))
        else:
            self.latch.add(self.messages)


@workload(150)
async def philosophers(system: AnySystem, latch: Latch, size: int) -> int:
    latch.left = 20
    waiter = await system.spawn(Waiter)
    for philosopher in [await system.spawn(Philosopher, waiter, seat, size, latch) for seat in range(20)]:
        philosopher.tell(False)
    return await latch.wait()


# -- bank. Money moves only to a higher account number, so that asks form no cycle.


@dataclass
class Transfer:
    to: AnyActor


class Credit(Request[None]):
    pass


class Account(Actor[Transfer | Credit | Get]):
    def __init__(self, latch: Latch) -> None:
        self.latch, self.balance = latch, 0

    @handles(Transfer)
    async def transfer(self, msg: Transfer) -> None:
        self.balance -= 1
        await msg.to.ask(Credit())
        self.latch.add(1)

    @handles(Credit)
    def credit(self, msg: Credit) -> None:
        self.balance += 1

    @handles(Get)
    def get(self, msg: Get) -> int:
        return self.balance


@workload(100)
async def bank(system: AnySystem, latch: Latch, size: int) -> int:
    latch.left = 50 * size
    accounts = [await system.spawn(Account, latch) for _ in range(size)]
    pick = random.Random(1).randrange
    for _ in range(50 * size):
        source = pick(size * 8 // 10)
        accounts[source].tell(Transfer(accounts[pick(source + 1, size)]))
    await latch.wait()
    assert sum([await account.ask(Get()) for account in accounts]) == 0
    return 150 * size


# -- bounded buffer


@dataclass
class Item:
    sender: AnyActor


class Buffer(Actor[Item | Ping]):
    def __init__(self) -> None:
        self.items, self.producers, self.consumers = [], [], []

    @handles(Item)
    def put(self, msg: Item) -> None:
        if self.consumers:
            self.consumers.pop().tell(msg)
        else:
            self.items.append(msg)
        if len(self.items) < 10:
            msg.sender.tell(Go())
        else:
            self.producers.append(msg.sender)

    @handles(Ping)
    def take(self, msg: Ping) -> None:
        if not self.items:
            self.consumers.append(msg.sender)
            return
        msg.sender.tell(self.items.pop(0))
        if self.producers:
            self.producers.pop().tell(Go())


class Client(Actor[Go | Item]):
    def __init__(self, buffer: AnyActor, left: int, latch: Latch) -> None:
        self.buffer, self.left, self.latch = buffer, left, latch

    @handles(Go)
    def produce(self, msg: Go) -> None:
        if self.left:
            self.left -= 1
            self.buffer.tell(Item(self.context.ref))

    @handles(Item)
    def consume(self, msg: Item) -> None:
        self.buffer.tell(Ping(self.context.ref))
        self.latch.add(1)


@workload(100)
async def bounded_buffer(system: AnySystem, latch: Latch, size: int) -> int:
    latch.left = 40 * size
    buffer = await system.spawn(Buffer)
    clients = [await system.spawn(Client, buffer, size, latch) for _ in range(80)]
    for producer, consumer in zip(clients[:40], clients[40:], strict=True):
        producer.tell(Go())
        buffer.tell(Ping(consumer))
    await latch.wait()
    return 160 * size
