"""An actor with every kind of method, and the routes by which the tests reach it."""

import os
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import trio

from actors import Actor, Call, Child, Mailbox, Ref, batched, method, one_for_one
from actors.node import in_process
from actors.testing import open_test_system
from tests.actors.node._pair import open_pair
from tests.actors.node.remoting.test_relayed_refs import open_network

ROUTES = ("ref", "proxy", "relay")
"""Those that work on the virtual clock. The other one is "process"."""


class Declared(Exception):
    pass


class InResults(Exception):
    pass


class Undeclared(Exception):
    pass


class Model(Actor):
    mailbox = Mailbox(limit=300)

    def __init__(self) -> None:
        self.log: list[str] = []
        self.gate = trio.Event()

    @method
    def read_log(self) -> list[str]:
        return self.log

    @method
    def open_gate(self) -> None:
        self.gate.set()

    @method
    def get_pid(self) -> int:
        return os.getpid()

    @method(raises=Declared)
    async def count(self, n: int, end: str = "") -> AsyncIterator[int]:
        try:
            for number in range(n):
                self.log.append(f"made {number}")
                yield number
            if end:
                raise Declared(end) if end == "declared" else Undeclared(end)
        finally:
            self.log.append("finally")

    @method(ahead=16, concurrent=1000, raises=Declared)
    async def blobs(self, sizes: list[int], fails: bool = False) -> AsyncIterator[bytes]:
        for size in sizes:
            self.log.append("blob")
            yield bytes(size)
        if fails:
            raise Declared("after the items")

    @method(concurrent=4)
    async def follow(self, first: int = 1) -> AsyncIterator[int]:
        try:
            for number in range(first):
                yield number
            await self.gate.wait()
            yield first
        finally:
            with trio.CancelScope(shield=True):
                await trio.sleep(0.01)
            self.log.append("finally")

    @method
    async def two_steps(self, seconds: float) -> None:
        self.log.append("first")
        await trio.sleep(seconds)
        self.log.append("second")

    @method(concurrent=2)
    async def two_concurrent_steps(self, seconds: float) -> None:
        await self.two_steps(seconds)

    @method(shield=True)
    async def shielded(self) -> AsyncIterator[int]:
        for number in range(3):
            yield number
        self.log.append("finished")

    @method(ahead=4)
    async def unsendable(self) -> AsyncIterator[int]:
        try:
            yield 1
            bad: Any = trio.Event()
            yield bad
            await trio.sleep_forever()
        finally:
            self.log.append("finally")

    @method(concurrent=2)
    async def wait(self, n: int) -> int:
        self.log.append(f"began {n}")
        try:
            await self.gate.wait()
        except trio.Cancelled:
            self.log.append(f"cancelled {n}")
            raise
        return n

    @method(concurrent=2)
    async def echo(self, n: int) -> int:
        self.log.append(f"echo {n}")
        return n

    @method(concurrent=2, shield=True)
    async def stubborn(self, seconds: float, *, blocks: bool = False) -> None:
        await trio.sleep(seconds)
        if blocks:
            time.sleep(60)  # noqa: ASYNC251

    @method(exclusive=True)
    def reset(self) -> None:
        self.log.append("reset")

    @method
    def crash(self) -> None:
        raise Undeclared("crash")

    @batched(10, linger=60, raises=Declared)
    async def double(self, numbers: list[int]) -> list[int | InResults]:
        self.log.append(f"batch of {len(numbers)}")
        if -1 in numbers:
            raise Declared("the whole batch")
        errors: dict[int, Any] = {-2: InResults("one"), -3: Undeclared("one")}
        return [errors.get(n, 2 * n) for n in numbers]

    @batched(10, linger=60, concurrent=2)
    async def store(self, numbers: list[int]) -> list[int | Exception]:
        self.log.append(f"stored {len(numbers)}")
        await self.gate.wait()
        return [Undeclared("one") if n < 0 else n for n in numbers]


@dataclass
class Carrier:
    ref: Ref[Call[Model]]


class Keeper(Actor):
    def __init__(self, refs) -> None:
        self.refs = refs

    @method
    def keep(self, carrier: Carrier) -> None:
        self.refs.append(carrier.ref)


@dataclass
class Route:
    """A ref to a `Model`, the caller's system, and the connection next to the model."""

    ref: Any
    system: Any
    cable: Any = None


async def supervised(system, body):
    supervisor = await system.supervise(one_for_one(max_restarts=10))
    return await supervisor.start(Child(body, name="model"))


@asynccontextmanager
async def open_route(kind, **options):
    """Yield a `Route`. `options` go to `open_pair`, or to `in_process`."""
    if kind == "process":
        async with open_test_system(shutdown_within=60) as system:
            yield Route(await supervised(system, in_process(Model, **options)), system)
    elif kind == "relay":
        async with open_network() as net:
            refs = [await supervised(net.systems["a"], Model)]
            for sender, receiver in ("ab", "bc"):
                net.nodes[receiver].export(await net.systems[receiver].spawn(Keeper, refs), "keeper")
                keeper = await net.nodes[sender].find("keeper", Keeper, at=receiver)
                await keeper.ask(Keeper.keep(Carrier(refs[-1])))
            yield Route(refs[-1], net.systems["c"], net.links["ab"])
    else:
        async with open_pair(b_grants={"a": ["spawn", "stop"]}, **options) as pair:
            if kind == "proxy":
                pair.b.allow(Model)
                ref = await supervised(pair.here, pair.a.remote(Model, at="b"))
            else:
                pair.b.export(await supervised(pair.there, Model), "model")
                ref = await pair.find("model", Model)
            with trio.fail_after(1000):
                yield Route(ref, pair.here, pair.cable)


async def read_all(ref, message, into):
    """Append the items of a stream to the list `into`."""
    async with ref.stream(message) as items:
        async for item in items:
            into.append(item)


def start_ask(nursery, ref, message, outcomes):
    """Ask in a new task, and append the reply or the exception to `outcomes`."""

    async def ask():
        try:
            outcomes.append(await ref.ask(message))
        except Exception as error:
            outcomes.append(error)

    nursery.start_soon(ask)
