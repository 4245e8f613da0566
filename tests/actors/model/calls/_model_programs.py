"""Random programs that call a `Worker`, and the code that runs them."""

import random
from contextlib import nullcontext, suppress
from functools import partial
from itertools import count
from math import inf
from types import SimpleNamespace

import attrs
import trio

from actors import (
    Actor,
    ActorError,
    Child,
    Mailbox,
    coalesce,
    drop_stale,
    method,
    one_for_all,
    one_for_one,
    open_system,
)
from actors.node import Node, NodeActor, NodeSettings, in_process
from lifecycle import Budget
from tests.actors._systems import Crash

from ._model_worker import AHEAD, BATCHED, METHODS, TICK, Declined, Journal, Order, Worker, pause

TOKEN = b"a token for these tests"
POLICIES = ("wait", "wait", "wait", "wait", "reject", "drop_newest", "drop_oldest", "coalesce", "drop_stale")
LOCAL_ROUTES = ("ref", "ref", "ref", "pool", "per_key")
CONTROLS = ("drain", "stop", "kill", "drain_system", "stop_system", "kill_system")


@attrs.frozen
class Request:
    """One step of a client. `how` is `tell`, `send`, `ask` or `stream`."""

    how: str
    method: str
    order: Order
    after: int = -1
    """The ticks before it."""
    patience: float = inf
    """The ticks after which it is cancelled."""
    is_detached: bool = False
    """Whether the client continues without waiting for the outcome."""
    reads: float = inf
    """The items after which a consumer leaves."""
    read_ticks: int = -1
    inner: Request | None = None
    """The request that a consumer makes after its first item."""


@attrs.frozen
class Program:
    route: str
    """`ref`, `pool`, `per_key`, `node` or `child`."""
    policy: str
    limit: int
    permits: int | None
    on_crash: str
    clients: list[list[Request]]
    controls: list[tuple[int, str]]
    """Each after a number of ticks: one of `CONTROLS`, or `crash_sibling`."""
    is_traced: bool = False


@attrs.define
class Outcome:
    """The result of a request, as its sender observed it. `issued` and `accepted` are positions in the `Journal`."""

    request: Request
    issued: int
    accepted: int | None = None
    result: object = "cancelled"
    """A reply, an exception, or `cancelled`, `sent`, `left` or `ended`."""
    items: list = attrs.Factory(list)


def random_program(seed, routes=LOCAL_ROUTES):
    """Each program uses a few methods and a few kinds of trouble, so that those meet often."""
    rng, numbers = random.Random(seed), count(1)
    methods = rng.sample(METHODS, rng.choice((1, 2, 3, 4, len(METHODS))))
    crashes, declines, cancels, effects = (rng.choice((0, 0, rate)) for rate in (0.12, 0.2, 0.4, 0.4))
    permits = rng.choice((None, None, None, 2, 5))
    # A call that waits for a permit which only its own end can free is the application's deadlock.
    may_nest = permits is None
    kinds = ["become", "timer", "slow_cleanup", *["ask_self"] * 2 * may_nest, *rng.choice(([], [], ["drain", "stop"]))]

    def request(is_inner=False):
        name = rng.choice(methods)
        ending = "crash" if rng.random() < crashes else "return"
        if rng.random() < declines:
            ending = rng.choice(("decline", "decline_item")) if name in BATCHED else "decline"
        effect = rng.choice(kinds) if rng.random() < effects else ""
        order = Order(next(numbers), rng.choice((-1, 0, 0, 1, 2, 5)), rng.randrange(6), ending, effect)
        how = "stream" if name in AHEAD else rng.choice(("tell", "send", "ask", "ask"))
        has_inner = how == "stream" and may_nest and not is_inner and rng.random() < 0.15
        return Request(
            how,
            name,
            order,
            after=rng.choice((-1, -1, -1, 0, 0, 1, 3)),
            patience=rng.choice((0, 0.5, 1, 2, 4, 8)) if rng.random() < cancels else inf,
            is_detached=rng.random() < 0.6,
            reads=rng.choice((inf, inf, inf, 0, 1, 2)),
            read_ticks=rng.choice((-1, -1, 0, 2)),
            inner=request(is_inner=True) if has_inner else None,
        )

    controls = [*["crash_sibling"] * rng.choice((0, 0, 1, 2)), *rng.sample(CONTROLS, rng.choice((0, 0, 1, 2)))]
    if (route := rng.choice(routes)) == "child":  # A killed process would leave its journal incomplete.
        controls = [each for each in controls if not each.startswith("kill")]
    return Program(
        route=route,
        policy=rng.choice(POLICIES),
        limit=rng.choice((1, 2, 3, 100)),
        permits=permits,
        on_crash=rng.choice(("restart", "resume")),
        clients=[[request() for _ in range(rng.randint(1, 10))] for _ in range(rng.randint(1, 3))],
        controls=[(rng.choice((0, 1, 2, 4, 8)), each) for each in controls],
        is_traced=rng.random() < 0.15,
    )


def order_of(message):
    """Return the `Order` in a message, if it has one."""
    return getattr(message, "order", None)


class Sibling(Actor):
    @method
    def crash(self) -> None:
        raise Crash


class SilentTracer:
    async def traced(self, _, answer):
        return await answer

    def telling(self, _):
        return True

    def handling(self, _):
        return nullcontext()


class Execution:
    """One run of a program. The clients are outside the system's block, so that they see its shutdown."""

    def __init__(self, program, journal=None):
        self.program = program
        self.journal = journal or Journal()
        self.outcomes = {}
        self.pending = set()
        self.budget = None if program.permits is None else Budget.root("permits", count=program.permits)
        self.system = self.caller = self.target = self.worker = self.sibling = None
        self.idle_at = None
        """The position at which `wait_idle` has returned."""
        self.hung = None
        """The state of the system, if the program has not ended in time."""

    async def run(self, within):
        finished = trio.Event()
        async with trio.open_nursery() as nursery:
            await nursery.start(self.serve, finished, within)
            self.worker = self.target
            if self.program.route == "node":
                await nursery.start(self.connect, finished)
            patience, watchdog = trio.CancelScope(), trio.CancelScope()
            nursery.start_soon(self.watch, within, patience, watchdog)
            with patience:
                async with trio.open_nursery() as clients:
                    for requests in self.program.clients:
                        clients.start_soon(self.client, requests, clients)
                    for ticks, control in self.program.controls:
                        clients.start_soon(self.control, ticks, control)
                if self.program.route == "node":
                    await self.flush()
                if not self.system.stopping.is_set():
                    await self.system.wait_idle()
                    self.idle_at = self.journal.now()
            watchdog.cancel()
            finished.set()

    async def watch(self, within, clients, watchdog):
        """Describe the program before cancelling it, if it has not ended in time."""
        with watchdog:
            await trio.sleep(within)
            self.hung = f"{sorted(self.pending)} in {self.system.dump()}"
            clients.cancel()

    async def serve(self, finished, within, task_status):
        tracer = SilentTracer() if self.program.is_traced else None
        async with open_system(shutdown_within=within, seed=0, tracer=tracer) as self.system:
            await self.spawn()
            task_status.started()
            await finished.wait()

    async def connect(self, finished, task_status):
        """Make `target` a ref of another node. `worker` remains the local one."""
        there = Node(NodeSettings("there", listen=["tcp://127.0.0.1:0"], token=TOKEN))
        there.export(self.worker, "worker")
        await self.system.spawn(NodeActor, there)
        async with open_system() as self.caller:
            here = Node(NodeSettings("here", seeds=there.addresses, token=TOKEN))
            await self.caller.spawn(NodeActor, here)
            self.target = await here.find("worker", Worker, at="there")
            task_status.started()
            await finished.wait()

    async def flush(self):
        """Wait until the other node has received all that was told."""
        with suppress(ActorError):
            await self.target.ask(Worker.quick(Order(0)))

    def mailbox(self):
        policy = self.program.policy
        if policy == "coalesce":
            policy = coalesce(lambda message: order_of(message).number % 7)
        elif policy == "drop_stale":
            policy = drop_stale(3 * TICK)
        return Mailbox(limit=self.program.limit, policy=policy, budget=self.budget)

    async def spawn(self):
        system, route, mailbox = self.system, self.program.route, self.mailbox()
        settings = {"max_restarts": 1000, "on": {Crash: self.program.on_crash}}
        if route == "pool":
            # A consumer that waits for a member that is down holds up a group restart until the supervisor's timeout.
            has_inner = any(request.inner for requests in self.program.clients for request in requests)
            strategy = (one_for_one if has_inner else one_for_all)(**settings)
            self.target = await system.pool(Worker, self.journal, size=2, strategy=strategy, mailbox=mailbox)
        elif route == "per_key":
            strategy = one_for_one(**settings)
            self.target = await system.per_key(
                lambda _: Worker(self.journal), idle_timeout=2 * TICK, strategy=strategy, mailbox=mailbox
            )
        else:
            body = (in_process(Worker), str(self.journal.path)) if route == "child" else (Worker, self.journal)
            children = Child(Sibling, name="sibling"), Child(*body, name="worker", mailbox=mailbox)
            supervision = await system.supervise(one_for_all(**settings), *children)
            self.sibling, self.target = supervision.child("sibling", Sibling), supervision.child("worker", Worker)

    def recipient(self, request):
        if self.program.route != "per_key":
            return self.target
        key = request.order.number % 2
        return SimpleNamespace(**{request.how: partial(getattr(self.target, request.how), key)})

    async def control(self, ticks, control):
        await pause(ticks)
        if control == "crash_sibling":
            if self.sibling is not None:
                self.sibling.tell(Sibling.crash())
        elif control.endswith("_system"):
            getattr(self.system, control.removesuffix("_system"))()
        elif self.program.route == "per_key":
            with suppress(ActorError):
                await (self.target.drain if control == "drain" else self.target.stop)(0)
        else:
            await getattr(self.worker, control)()

    async def client(self, requests, nursery):
        for request in requests:
            await pause(request.after)
            if request.is_detached and request.how != "tell":
                nursery.start_soon(self.perform, request)
            else:
                await self.perform(request)

    async def perform(self, request):
        outcome = self.outcomes[request.order.number] = Outcome(request, self.journal.now())
        message = getattr(Worker, request.method)(request.order)
        call = getattr(self.recipient(request), request.how)
        self.pending.add(label := (request.order.number, request.how, request.method))
        try:
            if request.how == "ask" and request.order.number % 2 and 0 < request.patience < inf:
                outcome.result = await call(message, timeout=request.patience * TICK)
                return
            with trio.move_on_after(request.patience * TICK):
                if request.how == "ask":
                    outcome.result = await call(message)
                elif request.how == "stream":
                    outcome.result = await self.read(call(message), outcome)
                else:
                    if request.how == "send":
                        await call(message)
                    else:
                        call(message)
                    outcome.accepted, outcome.result = self.journal.now(), "sent"
        except trio.TooSlowError:
            pass
        except (ActorError, Declined) as error:
            outcome.result = error
        finally:
            self.pending.remove(label)

    async def read(self, stream, outcome):
        request = outcome.request
        async with stream as items:
            outcome.accepted = self.journal.now()
            while len(outcome.items) < request.reads:
                if (item := await anext(items, None)) is None:
                    return "ended"
                outcome.items.append(item)
                if request.inner is not None and len(outcome.items) == 1:
                    await self.perform(request.inner)
                await pause(request.read_ticks)
        return "left"
