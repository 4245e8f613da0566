"""The app under test, and the code that makes a `Call` on it. Child processes import this module."""

import asyncio
import pickle
import socket
import threading
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

import anyio
import psycopg
import trio

from actors import Request, handles
from actors.app import App, current_job
from actors.entities import Entity

from ._workflows import Workflows

CAPACITY = 3


@dataclass
class Order:
    item: str
    quantity: int = 1


@dataclass
class Add(Request[int]):
    amount: int = 1
    sleep: float = 0.0
    fails: bool = False


@dataclass
class Echo(Request[bytes]):
    data: bytes


class Counter(Entity[Add | Echo, int]):
    @handles(Add)
    async def add(self, msg):
        self.state += msg.amount
        await trio.sleep(msg.sleep)
        if msg.fails:
            raise KeyError("planned")
        return self.state

    @handles(Echo)
    def echo(self, msg):
        return msg.data


@dataclass
class MakeCall(Request[None]):
    ticket: int


class Caller(Entity[MakeCall, int]):
    """Makes a call in a turn. Calls and outcomes are not serializable as messages, so they pass through the shop."""

    def __init__(self, shop):
        self.shop = shop

    @handles(MakeCall)
    async def make_call(self, msg):
        self.shop.outcomes[msg.ticket] = await self.shop.call_async(self.shop.calls[msg.ticket], entity=self)


class Transaction(NamedTuple):
    """As the option `connection`, it makes the caller open a connection, and end its transaction after the call."""

    url: str
    commits: bool = True


class Call(NamedTuple):
    """A call of a public method. `target` is the name of a job, `"app"`, or `"counter"` with the key in `options`."""

    target: str
    options: dict[str, Any]
    method: str
    args: tuple[Any, ...] = ()
    kwargs: dict[str, Any] = {}  # noqa: RUF012
    patience: float | None = None
    """Seconds after which the caller cancels an awaited call, which then raises `TimeoutError`."""


@dataclass
class Outcome:
    value: Any = None
    error: Exception | None = None

    def unwrap(self):
        if self.error is not None:
            raise self.error
        return self.value


class Shop:
    """An app with its jobs. Two of them with one name and store behave like two processes."""

    SERVED = ("work", "price", "count", "hold", "serve_calls", *Workflows.JOBS)

    def __init__(self, name, url=None):
        self.app = app = App(name, url, jobs=self.SERVED)
        self.calls, self.outcomes = {}, {}
        self.runs = {}
        """The label of each call of `work` and `hold` that has started, by id and in order."""
        self.release = threading.Event()
        app.entity(Counter)
        app.entity(Caller, self)
        self.workflows = Workflows(app)

        @app.job
        def idle(label: str) -> None:
            """No worker serves it, so its calls stay as they were stored."""

        @app.job(capacity=CAPACITY)
        def small(label: str) -> None:
            """No worker serves it either."""

        @app.job(concurrency=1)
        async def work(label: str) -> None:
            self.runs[current_job().id] = label

        @app.job(retries=0, keep_result=3600)
        async def price(order: Order, factor: int = 2) -> Order:
            if order.quantity < 0:
                raise ValueError("negative")
            return Order(order.item, order.quantity * factor)

        @app.job
        async def count() -> int:
            return 1

        @app.job(retries=0)
        def hold(label: str) -> None:
            """Run until `release` is set, or the call is cancelled."""
            self.runs[current_job().id] = label
            while not self.release.wait(0.005):
                if current_job().is_cancelled:
                    raise InterruptedError("it saw the flag")

        @app.job(process=True, retries=0)
        def serve_calls(port: int) -> None:
            """Make the calls that the test sends, until it disconnects."""
            with socket.create_connection(("127.0.0.1", port)) as link, link.makefile("rb") as file, suppress(EOFError):
                while True:
                    call, spelling = pickle.load(file)
                    link.sendall(pickle.dumps(self.call(call, spelling)))

        self.idle, self.small, self.work, self.price, self.count, self.hold = idle, small, work, price, count, hold
        self.serve_calls = serve_calls

    def call(self, call, spelling):
        """Make a call from this thread, on an event loop of its own if it is awaited, and return the `Outcome`."""
        if spelling == "trio":
            return trio.run(self.call_async, call)
        if spelling == "asyncio":
            return asyncio.run(self.call_async(call))
        try:
            if call.method == "states":
                return Outcome([*self.app.states_sync(Counter, **call.kwargs)])
            with _connect(call.options.get("connection")) as connection:
                target, args = self._resolve(call, connection)
                return Outcome(getattr(target, f"{call.method}_sync")(*args, **call.kwargs))
        except Exception as error:
            return Outcome(error=error)

    async def call_async(self, call, entity=None):
        """Await a call on this event loop, and return the `Outcome`. An entity enqueues as part of its turn."""
        try:
            if call.method == "states":
                return Outcome([each async for each in self.app.states(Counter, **call.kwargs)])
            async with _connect_async(call.options.get("connection")) as connection:
                target, args = self._resolve(call, connection)
                if entity is not None and call.method == "enqueue":
                    return Outcome(entity.enqueue(target, *args, **call.kwargs))
                return Outcome(await _within(call.patience, getattr(target, call.method)(*args, **call.kwargs)))
        except Exception as error:
            return Outcome(error=error)

    def _resolve(self, call, connection):
        """Return the object that has the method, and the positional arguments."""

        def job(call):
            return getattr(self, call.target).options(**call.options | {"connection": connection})

        def prepare(item):
            return job(item).prepare(*item.args, **item.kwargs) if isinstance(item, Call) else item

        if call.target == "counter":
            return self.app.ref(call.options.get("type", Counter), call.options["key"]), call.args
        if call.target == "app":
            return self.app, [map(prepare, call.args[0])]
        return job(call), call.args


async def _within(seconds, call):
    with anyio.fail_after(seconds):
        return await call


@contextmanager
def _connect(transaction):
    if transaction is None:
        yield None
        return
    with psycopg.connect(transaction.url) as connection:
        yield connection
        if not transaction.commits:
            connection.rollback()


@asynccontextmanager
async def _connect_async(transaction):
    if transaction is None or trio.lowlevel.in_trio_task():  # No driver runs on Trio. An entity refuses any kind.
        with _connect(transaction) as connection:
            yield connection
        return
    async with await psycopg.AsyncConnection.connect(transaction.url) as connection:
        yield connection
        if not transaction.commits:
            await connection.rollback()


WORKERS = {name: Shop(name) for name in ("sqlite", "postgresql", "embedded", "faulty-sqlite", "faulty-postgresql")}
"""A child process finds only the apps that an import creates."""
