"""A dump says whom each actor waits for."""

import re
import signal
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest
import trio

from actors import Actor, DeferredReply, Mailbox, Request, batched, handles, method, open_system
from actors.app import App
from actors.entities import Entity
from actors.node import in_process
from leases import open_leases


class Runner(Actor):
    mailbox = Mailbox(2)

    @method
    async def run(self, secret: str = "") -> None:
        await trio.sleep_forever()

    @method(concurrent=4)
    async def overlap(self) -> None:
        await trio.sleep_forever()

    @batched(2)
    async def store(self, rows: list[int]) -> None:
        await trio.sleep_forever()

    @method
    async def lines(self) -> AsyncIterator[str]:
        yield "first"
        await trio.sleep_forever()

    @method
    def postpone(self) -> DeferredReply[None]:
        self.reply = self.context.later(Runner.postpone)
        return self.reply

    @method
    def block(self) -> None:
        signal.raise_signal(signal.SIGUSR2)

    @method
    async def block_in_task(self) -> None:
        signal.raise_signal(signal.SIGUSR2)


class KeyedRunner(Runner):
    def __init__(self, key):
        pass


@dataclass
class Checkout(Request[None]):
    pass


class Caller(Actor):
    @method
    async def call(self, function: object) -> None:
        await function()

    @method(concurrent=4)
    async def call_beside(self, function: object) -> None:
        await function()

    @method
    def start(self, function: object) -> None:
        self.context.start_soon(function)

    @method
    async def enter(self, manager: object) -> None:
        await self.context.enter(manager)


def dumped(system, path="/caller"):
    return next(actor for actor in system.dump().actors if actor.path == path)


async def waits_during(system, *messages):
    """Return the waits of an actor that has been handling `messages` for five seconds."""
    caller = await system.spawn(Caller, name="caller")
    for message in messages:
        caller.tell(message)
    await trio.sleep(5)
    actor, text = dumped(system), str(system.dump())
    assert "hunter2" not in text
    assert all(f"    waiting for {wait}\n" in text + "\n" for wait in actor.waiting_for)
    if len(actor.waiting_for) == 1 and "Nursery" not in str(actor.stack):
        assert __file__ in actor.stack[-1]
    await caller.kill()
    return actor.waiting_for


@pytest.fixture
async def runner(actor_system):
    return await actor_system.spawn(Runner, name="runner")


@pytest.mark.parametrize("call", [Caller.call, Caller.call_beside])
@pytest.mark.parametrize(
    ("message", "detail"),
    [
        (Runner.run("hunter2"), "Runner.run, 3 s"),
        (Runner.overlap(), "Runner.overlap, 3 s"),
        (Runner.store(1), "Runner.store, 3 s"),
        (Runner.postpone(), "Runner.postpone, reply deferred"),
    ],
)
async def test_an_ask_shows_its_receiver_class_and_own_time(actor_system, runner, call, message, detail):
    async def ask():
        await trio.sleep(2)
        await runner.ask(message)

    assert await waits_during(actor_system, call(ask)) == (f"/runner ({detail})",)
    await runner.kill()


async def test_the_tasks_of_a_handlers_nursery_count_and_equal_waits_are_shown_once(actor_system, runner):
    async def ask_three_times():
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(runner.ask, Runner.run())

    waits = await waits_during(actor_system, Caller.call(ask_three_times))
    assert sorted(waits) == ["/runner (Runner.run, 5 s)", "/runner (Runner.run, queued)"]


async def test_a_background_task_does_not_make_its_actor_wait(actor_system, runner):
    messages = Caller.start(lambda: runner.ask(Runner.run())), Caller.call(trio.sleep_forever)
    assert await waits_during(actor_system, *messages) == ()


@pytest.mark.parametrize("is_pool", [False, True])
async def test_a_blocked_send(actor_system, is_pool):
    target = await (
        actor_system.pool(Runner, size=1, name="pool") if is_pool else actor_system.spawn(Runner, name="one")
    )

    async def flood():
        while True:
            await target.send(Runner.run("hunter2"))

    [wait] = await waits_during(actor_system, Caller.call(flood))
    assert wait == (
        "a member of group pool (all are full or restarting)" if is_pool else "/one (Runner.run, mailbox full)"
    )
    await target.kill()


async def test_a_stream(actor_system, runner):
    async def read():
        async with runner.stream(Runner.lines()) as lines:
            async for _ in lines:
                pass

    assert await waits_during(actor_system, Caller.call(read)) == ("/runner (Runner.lines, next item)",)


async def test_asks_through_a_pool_and_a_key_name_the_actor_but_not_the_key(actor_system):
    pool = await actor_system.pool(Runner, size=1, name="pool")
    keys = await actor_system.per_key(KeyedRunner, name="keys")
    asks = (lambda: pool.ask(Runner.run()), lambda: keys.ask("hunter2", Runner.run()))
    assert await waits_during(actor_system, *map(Caller.call_beside, asks)) == (
        f"{pool.members[0].path} (Runner.run, 5 s)",
        "/keys/KeyedRunner-1 (Runner.run, 5 s)",
    )


@pytest.mark.parametrize("place", ["handler", "enter", "elsewhere"])
async def test_a_lock_shows_its_holder(actor_system, place):
    async def hold():
        async with leases.claim("nightly", value=b"hunter2"):
            await trio.sleep_forever()

    async with open_leases("embedded:") as leases, trio.open_nursery() as nursery:
        holder = await actor_system.spawn(Caller, name="holder")
        nursery.start_soon(hold) if place == "elsewhere" else holder.tell(Caller.call(hold))
        await trio.sleep(1)
        lease = (await leases.claim("nightly").holder()).lease_id
        caller = await actor_system.spawn(Caller, name="caller")
        caller.tell(Caller.enter(leases.claim("nightly")) if place == "enter" else Caller.call(hold))
        await trio.sleep(5)
        held = "" if place == "elsewhere" else ", held by /holder"
        assert dumped(actor_system).waiting_for == (f"lock nightly{held} (holder's lease {lease:016x}, 5 s)",)
        assert place == "enter" or dumped(actor_system).stack[-1].endswith(".hold")
        assert dumped(actor_system, "/holder").waiting_for == ()
        await caller.kill()
        await holder.kill()
        nursery.cancel_scope.cancel()


async def test_a_job_that_waits_for_an_entity(actor_system):
    app, is_done = App("shop", store="embedded:"), trio.Event()

    @app.entity
    class Cart(Entity[Checkout, list[str]]):
        @handles(Checkout)
        async def check_out(self, msg: Checkout) -> None:
            await is_done.wait()

    @app.job
    async def bill() -> None:
        await app.ref(Cart, "alice").ask(Checkout())

    async with app.open():
        await bill.enqueue()
        await trio.sleep(3)
        [worker] = [actor for actor in app.system.dump().actors if actor.waiting_for]
        is_done.set()
    assert re.fullmatch(r"Cart\['alice'\] \(Checkout, \d s\)", *worker.waiting_for)
    assert worker.stack[-1].endswith(".bill")


@pytest.mark.parametrize("message", [Runner.block(), Runner.block_in_task()])
async def test_a_signal_handler_sees_the_waits_while_a_handler_blocks_the_loop(actor_system, runner, message):
    caller, seen = await actor_system.spawn(Caller, name="caller"), []
    previous = signal.signal(signal.SIGUSR2, lambda *_: seen.append(dumped(actor_system).waiting_for))
    try:
        for _ in range(2):
            await caller.ask(Caller.call(lambda: runner.ask(message)))
    finally:
        signal.signal(signal.SIGUSR2, previous)
    assert [wait.startswith(f"/runner ({type(message).__qualname__}") for [wait] in seen] == [True, True]


@pytest.mark.system
async def test_an_ask_to_a_child_process_shows_the_time_since_it_was_sent():
    async with open_system() as system:
        runner = await system.spawn(in_process(Runner), name="runner")
        caller = await system.spawn(Caller, name="caller")
        caller.tell(Caller.call(lambda: runner.ask(Runner.run())))
        await trio.sleep(1.2)
        [wait], [forwarded] = dumped(system).waiting_for, dumped(system, "/runner").waiting_for
        assert re.fullmatch(r"/runner \(Runner.run, \d+ s\)", wait)
        assert re.fullmatch(r"//\S+ \(Runner.run, \d+ s\)", forwarded)
        await caller.kill()
