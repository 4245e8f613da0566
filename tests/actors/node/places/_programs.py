"""Random programs whose outcome does not depend on timing, and the code that runs them and records that outcome."""

import logging
import random
import threading
from contextlib import suppress
from itertools import count

import attrs
import trio

import actors
from actors import Actor, ActorError, Backoff, Child, Supervisor, method, one_for_all, one_for_one
from actors.node import Node, NodeActor, NodeSettings, in_process

from ._worker import GROUP, POLL, Declined, Fault, Order, Worker, name_of, tree_path

TOKEN = b"a token for these tests"
PATIENCE = 60
STEPS = ("tells", "tells", "ask", "ask", "stream", "left_stream", "calls", "batch", "timeout", "shielded", "sibling")
FAILURES = ("crash", "crash", "crash_in_group", "crash_otherwise")
MAX_RESTARTS = 2
"""The crashes and stops of a program that may start another process, which is most of its cost."""


@attrs.frozen
class Program:
    route: str
    """`child` of a supervisor, `pool` or `per_key`."""
    directive: str
    restart: str
    max_restarts: int
    has_backoff: bool
    has_resource: bool
    ahead: int
    steps: list[tuple[str, list[Order]]]
    ending: str
    """`drain`, `stop` or `kill` for the actor, or `shutdown`."""
    backlog: list[Order]
    """The tells that are queued when a drain or the shutdown begins."""


def random_program(seed):
    rng, numbers = random.Random(seed), count(1)
    route = rng.choice(("child", "child", "child", "pool", "per_key"))
    directive = rng.choice(("restart", "restart", "resume", "resume", "stop", *["escalate"] * (route == "child")))
    restarts_left = rng.choice((1, 1, MAX_RESTARTS))

    def may_restart(rate):
        nonlocal restarts_left
        is_chosen = restarts_left > 0 and rng.random() < rate
        restarts_left -= is_chosen
        return is_chosen

    def order(effects=()):
        if directive == "resume" and rng.random() < 0.2:
            return Order(next(numbers), "crash")
        if may_restart(0.15):
            return Order(next(numbers), rng.choice(FAILURES), "tell_self" * ("tell_self" in effects))
        if effects and may_restart(0.08):
            return Order(next(numbers), effect=rng.choice(effects))
        return Order(next(numbers), rng.choice(("return", "return", "return", "decline")))

    def step():
        kind = rng.choice(STEPS)
        if kind == "sibling" and not (route == "child" and may_restart(1)):
            kind = "ask"
        if kind == "tells":
            return kind, [order(("stop", "drain")) for _ in range(rng.randint(1, 5))]
        if kind in ("ask", "stream", "calls", "batch"):
            return kind, [order(("stop", "drain", "tell_self") if kind == "ask" else ())]
        return kind, [Order(next(numbers))]

    steps = [step() for _ in range(rng.randint(2, 7))]
    ending = rng.choice(("shutdown", "shutdown", "drain", "stop", "kill"))
    return Program(
        route=route,
        directive=directive,
        restart=rng.choice(("permanent", "permanent", "permanent", "transient", "temporary")),
        max_restarts=rng.choice((100, 100, 100, 1, 0)),
        has_backoff=rng.random() < 0.3,
        has_resource=route != "per_key" and rng.random() < 0.5,
        ahead=rng.choice((1, 1, 4)),
        steps=steps,
        ending=ending,
        backlog=[order() for _ in range(rng.randrange(5))] if ending in ("shutdown", "drain") else [],
    )


class Sibling(Actor):
    @method
    def crash(self) -> None:
        raise OSError


class CrashLog(logging.Handler):
    """The actor and the exception of each logged crash. With a `thread`, only of those that it logs."""

    def __init__(self, thread):
        super().__init__(logging.ERROR)
        self.thread, self.crashes = thread, []

    def emit(self, record):
        text = record.getMessage()
        if " crashed: " in text and self.thread in (None, threading.current_thread()) and "worker" in record.actor:
            self.crashes.append((tree_path(record.actor), text.partition(" crashed: ")[2].partition("(")[0]))


class Execution:
    """One run of a program, with its actor at `place`: `here`, `process`, or a `Host`."""

    def __init__(self, program, place, journal):
        self.program, self.place, self.journal = program, place, journal
        self.results = []

    def run(self):
        """Return all that the program's author could observe."""
        self.journal.write_text("")
        log = CrashLog(getattr(self.place, "thread", None))
        logging.getLogger("tenure").addHandler(log)
        try:
            status = actors.run(self.main) or 0
        except SystemExit as error:
            status = error.code
        finally:
            logging.getLogger("tenure").removeHandler(log)
            for file in self.journal.parent.glob(f"{self.journal.stem}.[0-9]*"):
                file.unlink()
        letters = self.system.dead_letters.recent
        return {
            "results": self.results,
            "journal": self.lines(),
            "logged crashes": log.crashes,
            "dead letters": sorted((repr(getattr(each.message, "order", "")), each.reason) for each in letters),
            "is healthy": self.system.report.is_healthy(),
            "has failed": bool(status),
        }

    def lines(self):
        return self.journal.read_text().splitlines()

    async def main(self, system):
        self.system, program = system, self.program
        with trio.fail_after(PATIENCE):
            await self.spawn(await self.body())
            for kind, orders in program.steps:
                await getattr(self, kind)(*orders)
                await self.settle()
            await self.tells(*program.backlog)
            if program.ending != "shutdown":
                await self.note(self.end(program.ending))

    async def body(self):
        if self.place == "here":
            return Worker
        if self.place == "process":
            return in_process(Worker, ahead=self.program.ahead)
        return await self.place.connect(self.system, self.program.ahead)

    async def spawn(self, body):
        program, system, args = self.program, self.system, (str(self.journal), self.program.has_resource)
        backoff = Backoff(POLL, max=POLL) if program.has_backoff else None
        settings = {"max_restarts": program.max_restarts, "within": 1000, "on": {Fault: program.directive}}
        self.key = ()
        if program.route == "per_key":
            self.key = args[:1]
            strategy = one_for_one(backoff=backoff, **settings)
            self.target = await system.per_key(body, strategy=strategy, name="workers")
        elif program.route == "pool":  # Its restart limit would end the program.
            strategy = one_for_one(backoff=backoff, **settings | {"max_restarts": 100})
            self.target = await system.pool(body, *args, size=1, strategy=strategy, name="workers")
        else:
            children = Child(Sibling, name="sibling"), Child(body, *args, name="worker", restart=program.restart)
            group = Child(
                Supervisor, one_for_all(backoff=backoff, **settings), *children, name="a", restart="temporary"
            )
            await system.supervise(one_for_one(), group, name="top")
            self.target = system.find("/top/a/worker", Worker)
            self.other = system.find("/top/a/sibling", Sibling)

    async def settle(self):
        """Wait for all consequences of a step. `wait_idle` does not know what an actor on a node tells itself."""
        await self.system.wait_idle()
        with suppress(ActorError):
            await self.ask_for(Worker.ping())
        await self.system.wait_idle()

    async def note(self, call, results=None):
        try:
            result = await call
        except (ActorError, Declined) as error:
            cause = getattr(error, "cause", None)
            result = type(error).__name__, getattr(error, "path", ""), name_of(cause)
        (self.results if results is None else results).append(result)

    def ask_for(self, message):
        return self.target.ask(*self.key, message)

    async def end(self, mode):
        if self.key:
            return await (self.target.drain if mode == "drain" else self.target.stop)(*self.key) and None
        exit_ = await getattr(self.target, mode)()
        return exit_.kind, name_of(exit_.cause)

    # -- the steps

    async def tells(self, *orders):
        for order in orders:
            with suppress(ActorError):  # A pool may have lost its member.
                self.target.tell(*self.key, (Worker.slow if order.number % 2 else Worker.plain)(order))

    async def ask(self, order):
        await self.note(self.ask_for((Worker.slow if order.number % 2 else Worker.plain)(order)))

    async def stream(self, order, limit=None):
        async def read():
            async with self.target.stream(*self.key, Worker.items(order)) as items:
                async for item in items:
                    self.results.append(item)
                    if item == limit:
                        return

        await self.note(read())

    async def left_stream(self, order):
        await self.stream(order, limit=1)

    async def calls(self, order):
        await self.together([Worker.together(order, index == 0) for index in range(GROUP)])

    async def batch(self, order):
        await self.together([Worker.rows(order)] * GROUP)

    async def together(self, messages):
        results = []
        async with trio.open_nursery() as nursery:
            for message in messages:
                nursery.start_soon(self.note, self.ask_for(message), results)
        self.results.append(sorted(results, key=repr))

    async def timeout(self, order, make=Worker.hang):
        """Give up an ask once its handler has begun."""

        async def ask():
            await self.note(self.ask_for(make(order)))
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask)
            while f"waiting {order.number}" not in self.lines():  # noqa: ASYNC110
                await trio.sleep(POLL)
            nursery.cancel_scope.cancel()

    async def shielded(self, order):
        await self.timeout(order, Worker.wait_for_file)
        self.journal.with_suffix(f".{order.number}").touch()

    async def sibling(self, _):
        with suppress(ActorError):
            await self.other.ask(Sibling.crash())


class Host:
    """A node in a thread, which serves all programs of a test."""

    def __init__(self, body=Worker):
        self._body, self._names = body, count()
        self._is_ready, self._must_stop = threading.Event(), threading.Event()
        self.thread = threading.Thread(target=trio.run, args=[self._serve])

    async def connect(self, system, ahead=1):
        """Give `system` a node, and return the factory of actors that run here."""
        node = Node(NodeSettings(f"program-{next(self._names)}", seeds=self._addresses, token=TOKEN))
        await system.spawn(NodeActor, node, name="link")
        return node.remote(self._body, at="host", ahead=ahead)

    async def _serve(self):
        node = Node(NodeSettings("host", listen=["tcp://127.0.0.1:0"], token=TOKEN, grants={"*": ["spawn"]}))
        node.allow(self._body)
        async with actors.open_system() as self.system:
            await self.system.spawn(NodeActor, node, name="node")
            self._addresses = node.addresses
            self._is_ready.set()
            await trio.to_thread.run_sync(self._must_stop.wait)

    def __enter__(self):
        self.thread.start()
        assert self._is_ready.wait(PATIENCE)
        return self

    def __exit__(self, *_):
        self._must_stop.set()
        self.thread.join()
