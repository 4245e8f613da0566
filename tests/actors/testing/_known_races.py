"""Programs with deliberate race conditions.

`python -m tests.actors.testing._known_races` prints how often `explore` and `simulated` find each one.
"""

import logging
import sys
from collections.abc import Awaitable, Callable

import attrs
import trio

from actors import Actor, ActorStopped, AnyRef, Child, Ref, Request, System, Terminated, handles, one_for_one
from actors.testing import open_test_system, run_virtual
from actors.testing._explore._run_queue import strategy_for
from actors.testing._explore._schedule_run import ScheduleRunner

Program = Callable[[System], Awaitable[None]]

# -- shared actors and helpers


@attrs.frozen
class Get(Request[int]):
    pass


@attrs.frozen
class Put(Request[None]):
    value: int


class Store(Actor[Get | Put]):
    def __init__(self, value: int = 0) -> None:
        self.value = value

    @handles(Get)
    def get(self, _: Get) -> int:
        return self.value

    @handles(Put)
    def put(self, msg: Put) -> None:
        self.value = msg.value


async def be_busy(system: System, asks: int) -> None:
    """Do unrelated work, so that the next step is late in most schedules."""
    other = await system.spawn(Store)
    for number in range(asks):
        await other.ask(Put(number))


# -- lost update


@attrs.frozen
class Add:
    amount: int


class Adder(Actor[Add]):
    def __init__(self, store: Ref[Get | Put]) -> None:
        self.store = store

    @handles(Add)
    async def add(self, msg: Add) -> None:
        value = await self.store.ask(Get())
        await self.store.ask(Put(value + msg.amount))  # based on a possibly stale read


async def lost_update(system: System) -> None:
    """Two actors read and write the same number."""
    store = await system.spawn(Store)
    one, other = await system.spawn(Adder, store, name="one"), await system.spawn(Adder, store, name="other")
    one.tell(Add(1))
    await be_busy(system, 6)
    other.tell(Add(1))
    await one.drain()
    await other.drain()
    assert await store.ask(Get()) == 2


# -- check, then act


@attrs.frozen
class Take(Request[None]):
    pass


class Shelf(Actor[Get | Take]):
    def __init__(self) -> None:
        self.left = 1

    @handles(Get)
    def look(self, _: Get) -> int:
        return self.left

    @handles(Take)
    def take(self, _: Take) -> None:
        self.left -= 1


@attrs.frozen
class Buy(Request[bool]):
    pass


class Till(Actor[Buy]):
    def __init__(self, shelf: Ref[Get | Take]) -> None:
        self.shelf = shelf

    @handles(Buy)
    async def buy(self, _: Buy) -> bool:
        if await self.shelf.ask(Get()) == 0:
            return False
        await self.shelf.ask(Take())  # another actor may have taken it already
        return True


async def sold_twice(system: System) -> None:
    """Two sellers check the stock before they decrement it."""
    shelf = await system.spawn(Shelf, name="shelf")
    sold: list[bool] = []

    async def customer(number: int) -> None:
        till = await system.spawn(Till, shelf, name=f"till-{number}")
        await be_busy(system, 8 * number)
        sold.append(await till.ask(Buy()))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(customer, 0)
        nursery.start_soon(customer, 1)
    assert sum(sold) == 1


# -- stale cache


async def stale_cache(system: System) -> None:
    """A cache is invalidated after a write, then refilled by an earlier read."""
    store = await system.spawn(Store, 1, name="store")
    cache: dict[str, int] = {}

    async def reader() -> None:
        cache["value"] = await store.ask(Get())

    async def writer() -> None:
        await be_busy(system, 4)
        await store.ask(Put(2))
        cache.clear()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(reader)
        nursery.start_soon(writer)
    assert cache.get("value") in (None, 2)


# -- torn read


async def torn_read(system: System) -> None:
    """A reader sees two values from different updates."""
    left, right = await system.spawn(Store, name="left"), await system.spawn(Store, name="right")

    async def writer() -> None:
        for number in (1, 2):
            await left.ask(Put(number))
            await right.ask(Put(number))

    async def reader() -> None:
        await be_busy(system, 6)
        found = await left.ask(Get()), await right.ask(Get())
        assert abs(found[0] - found[1]) < 2

    async with trio.open_nursery() as nursery:
        nursery.start_soon(writer)
        nursery.start_soon(reader)


# -- late termination notice


@attrs.frozen
class Register:
    ref: AnyRef


@attrs.frozen
class Lookup(Request["AnyRef | None"]):
    pass


class Directory(Actor[Register | Lookup | Terminated]):
    """A registry of the current worker."""

    def __init__(self) -> None:
        self.ref: AnyRef | None = None

    @handles(Register)
    def register(self, msg: Register) -> None:
        self.ref = msg.ref
        self.context.watch(msg.ref)

    @handles(Lookup)
    def look_up(self, _: Lookup) -> AnyRef | None:
        return self.ref

    @handles(Terminated)
    def forget(self, _: Terminated) -> None:
        self.ref = None  # bug: the notice may be for the predecessor


class CarefulDirectory(Directory):
    """A `Directory` without the race."""

    @handles(Terminated)
    def forget(self, msg: Terminated) -> None:
        if msg.ref is self.ref:
            self.ref = None


async def old_end(system: System, body: type[Directory] = Directory) -> None:
    """A late termination notice unregisters the worker's successor."""
    directory = await system.spawn(body, name="directory")
    old = await system.spawn(Store, name="old")
    directory.tell(Register(old))

    async def successor() -> None:
        await be_busy(system, 6)
        directory.tell(Register(await system.spawn(Store, name="new")))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(successor)
        await old.stop()
    found = await directory.ask(Lookup())
    assert found is not None
    assert found.name == "new"


# -- a restart in between


@attrs.frozen
class Break:
    pass


class Fragile(Actor[Get | Put | Break]):
    """An actor that loses its state on restart."""

    def __init__(self) -> None:
        self.value = 0

    @handles(Get)
    def get(self, _: Get) -> int:
        return self.value

    @handles(Put)
    def put(self, msg: Put) -> None:
        self.value = msg.value

    @handles(Break)
    def fail(self, _: Break) -> None:
        raise RuntimeError("planted")


async def restart_between(system: System) -> None:
    """A client assumes that its write is still there, although the actor may have restarted."""
    supervision = await system.supervise(one_for_one(), Child(Fragile, name="fragile"))
    fragile = supervision.child("fragile", Fragile)

    async def client() -> None:
        await fragile.ask(Put(5))
        assert await fragile.ask(Get()) == 5

    async def trouble() -> None:
        await be_busy(system, 10)
        fragile.tell(Break())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(client)
        nursery.start_soon(trouble)


# -- stop racing an ask


async def stopped_too_soon(system: System) -> None:
    """An actor is stopped on the assumption that its client has finished."""
    store = await system.spawn(Store, name="store")

    async def client() -> None:
        for number in range(5):
            await store.ask(Put(number))

    async def owner() -> None:
        await be_busy(system, 12)
        await store.stop()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(client)
        nursery.start_soon(owner)


# -- overtaken message


class Relay(Actor[Add]):
    def __init__(self, to: Ref[Add]) -> None:
        self.to = to

    @handles(Add)
    def pass_on(self, msg: Add) -> None:
        self.to.tell(msg)


class Log(Actor[Add]):
    def __init__(self, log: list[int]) -> None:
        self.log = log

    @handles(Add)
    def note(self, msg: Add) -> None:
        self.log.append(msg.amount)


async def overtaken(system: System) -> None:
    """A message with one hop is assumed to arrive before a message with four."""
    log: list[int] = []
    end = await system.spawn(Log, log, name="log")
    long: Ref[Add] = end
    for number in range(4):
        long = await system.spawn(Relay, long, name=f"relay-{number}")
    short = await system.spawn(Relay, end, name="short")
    short.tell(Add(1))
    long.tell(Add(2))
    await trio.sleep(1)
    assert log == [1, 2]


PLANTED: dict[str, Program] = {
    program.__name__: program
    for program in (
        lost_update, sold_twice, stale_cache, torn_read, old_end, restart_between, stopped_too_soon, overtaken
    )
}  # fmt: skip

# -- detection rates


def found_by_explorer(program: Program, schedules: int) -> int:
    runner = ScheduleRunner(program, 50, 20_000, {"unhealthy": True, "unread_failures": RuntimeError})
    step_counts = {way: runner.run(strategy_for(0, 0, {}), 0, way).step_counts for way in (True, False)}
    return sum(
        runner.run(strategy_for(number // 2, number, step_counts[number % 2 == 0]), number, number % 2 == 0).failure
        is not None
        for number in range(schedules)
    )


def found_by_seed(program: Program, schedules: int) -> int:
    found = 0
    for number in range(schedules):

        async def main(number: int = number) -> None:
            async with open_test_system(
                seed=number, inline=number % 2 == 0, unhealthy=True, unread_failures=RuntimeError
            ) as system:
                await program(system)

        try:
            run_virtual(main, seed=number)
        except AssertionError, ActorStopped, ExceptionGroup:
            found += 1
    return found


def main(arguments: list[str]) -> None:
    schedules = int(arguments[0]) if arguments else 1000
    logging.disable(logging.CRITICAL)
    print(f"| of {schedules} runs fail | `explore` | `simulated` |\n|---|---|---|")
    for name, program in PLANTED.items():
        print(f"| {name} | {found_by_explorer(program, schedules)} | {found_by_seed(program, schedules)} |", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
