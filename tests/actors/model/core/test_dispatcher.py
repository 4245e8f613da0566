"""A step that the dispatcher or an ask takes cannot be told from one that Trio takes, as with `inline=False`."""

import asyncio
import gc
import os
import signal
import socket
import sys
import threading
import time
import traceback
import weakref
from contextlib import nullcontext, suppress
from functools import partial
from unittest.mock import AsyncMock

import pytest
import sniffio
import trio
from trio.testing import MockClock

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    AskCycle,
    Call,
    Group,
    Mailbox,
    Request,
    StartFailed,
    SystemStopped,
    Topic,
    aio,
    method,
    open_system,
)
from actors.aio import _guest
from tests._scale import scaled

from ._random_programs import Checker, Declared, World, describe, protected_interrupt, random_program

RANDOM_ERRORS = pytest.mark.actor_system(
    unread_failures=(KeyError, Declared, AskCycle, RuntimeError, ActorStopped, SystemStopped)
)

SEEDS = range(scaled(40, 400))


def outcome_on_trio(program, *, inline, instruments=()):
    world = World()

    async def main():
        async with open_system(inline=inline) as system:
            await world.start(system)
            for step in program:
                with suppress(Exception):
                    await world.run([step])
                await trio.sleep(100)

    try:
        trio.run(main, clock=MockClock(autojump_threshold=0), instruments=instruments)
    except* KeyboardInterrupt:
        world.outcome["interrupted"] = True
    assert world.outcome.get("interrupted", False) is world.is_interrupted
    assert [problem for checker in (*instruments, *world.checkers) for problem in checker.problems] == []
    assert "AssertionError" not in repr(world.outcome)
    return world.outcome


@RANDOM_ERRORS
@pytest.mark.parametrize("variant", ["plain", "instrument", "Ctrl-C"])
def test_random_programs_have_the_same_outcome(variant):
    if variant == "Ctrl-C" and threading.current_thread() is not threading.main_thread():
        pytest.skip("Only the main thread gets signals.")
    for seed in SEEDS:
        program = random_program(seed, interrupts=variant == "Ctrl-C")
        instruments = [Checker()] if variant == "instrument" else []
        assert outcome_on_trio(program, inline=True, instruments=instruments) == outcome_on_trio(
            program, inline=False
        ), f"seed {seed}"


def outcome_on_asyncio(program, *, inline):
    world = World(is_timed=False)

    async def main():
        async with aio.open_system(inline=inline) as system:
            await aio.call(world.start(system))
            for step in program:
                try:
                    world.outcome[step.number] = await aio.ask(world.refs[step.choice], world.message(step))
                except Exception as error:
                    world.outcome[step.number] = describe(error)

    asyncio.run(main())
    assert [problem for checker in world.checkers for problem in checker.problems] == []
    assert "AssertionError" not in repr(world.outcome)
    return world.outcome


@RANDOM_ERRORS
def test_random_programs_have_the_same_outcome_under_asyncio(monkeypatch):
    programs = [random_program(seed, is_timed=False) for seed in SEEDS]
    outcomes = [outcome_on_asyncio(program, inline=True) for program in programs]
    monkeypatch.setattr(_guest, "can_host_rounds", lambda: False)
    for seed, (program, outcome) in enumerate(zip(programs, outcomes, strict=True)):
        assert outcome == outcome_on_asyncio(program, inline=False), f"seed {seed}"


class Doer(Actor[Call["Doer"]]):
    @method
    async def do(self, function: object) -> object:
        return await function()

    @method
    async def bounce(self, other: object, is_over: object) -> None:
        if not is_over():
            await other.send(Doer.bounce(self.context.ref, is_over))


async def callers():
    return [frame.name for frame in traceback.extract_stack()]


async def yield_times(count):
    for _ in range(count):
        await trio.lowlevel.checkpoint()


async def started(system):
    """Return an actor that has handled a message, and is idle."""
    doer = await system.spawn(Doer)
    await doer.ask(Doer.do(callers))
    await trio.testing.wait_all_tasks_blocked()
    return doer


@pytest.mark.parametrize(
    ("options", "is_nested"), [({}, True), ({"inline": False}, False), ({"slices": "count"}, False)], ids=repr
)
async def test_an_ask_takes_the_step_of_an_idle_actor(options, is_nested):
    async with open_system(**options) as system:
        assert ("ask" in await (await started(system)).ask(Doer.do(callers))) is is_nested


@pytest.mark.parametrize("fails", [False, True])
async def test_a_loop_of_spawns_lets_timers_fire(fails):
    async def body(inbox):
        if fails:
            raise KeyError
        inbox.ready()

    async with open_system() as system:
        with trio.move_on_after(0.01) as scope:
            for _ in range(100_000):
                with suppress(StartFailed):
                    await system.spawn(body)
    assert scope.cancelled_caught


async def test_a_handler_has_the_whole_stack_however_deep_its_caller_is():
    def recurse(frames):
        return frames and 1 + recurse(frames - 1)

    async def parse():
        return recurse(sys.getrecursionlimit() - 200)

    async def descend(frames):
        return await (descend(frames - 1) if frames else doer.ask(Doer.do(parse)))

    async with open_system() as system:
        doer = await started(system)
        for frames in range(0, 500, 20):
            assert await descend(frames)


async def test_a_crash_has_no_frames_of_its_asker():
    async def fail():
        raise KeyError

    with pytest.raises(ExceptionGroup):
        async with open_system() as system:
            with pytest.raises(ActorCrashed) as crashed:
                await (await started(system)).ask(Doer.do(fail))
    assert {"ask", "step"}.isdisjoint(frame.name for frame in traceback.extract_tb(crashed.value.cause.__traceback__))


async def test_a_handler_sees_the_deadline_of_an_asker_that_has_not_suspended():
    class Timed(Actor[Call["Timed"]]):
        @method
        async def deadline(self) -> float:
            return self.context.deadline

    async with open_system() as system:
        timed = await system.spawn(Timed)
        for _ in range(3):
            with trio.move_on_after(60) as scope:
                assert await timed.ask(Timed.deadline()) == scope.deadline


async def test_a_request_is_skipped_if_its_asker_has_computed_past_its_deadline():
    async def note():
        handled.append(None)

    handled = []
    async with open_system() as system:
        doer = await started(system)
        with pytest.raises(trio.TooSlowError), trio.fail_after(0.001):
            time.sleep(0.002)  # noqa: ASYNC251
            await doer.ask(Doer.do(note))
    assert handled == []


def test_a_deferred_ctrl_c_ends_the_next_ask():
    async def main():
        async with open_system() as system:
            doer = await started(system)
            protected_interrupt()
            replies.append(await doer.ask(Doer.do(callers)))

    replies = []
    with pytest.RaisesGroup(KeyboardInterrupt, allow_unwrapped=True, flatten_subgroups=True):
        trio.run(main)
    assert replies == []


@pytest.mark.parametrize("flood", ["asks", "sends"])
async def test_timers_and_sockets_get_their_turn_in_a_flood_of_messages(flood):
    """The flood ends only if they do, so this needs no measurement of time."""
    is_over, (ours, theirs) = [], trio.socket.socketpair()

    async def ask_forever():
        while not is_over:
            await first.ask(Doer.do(lambda: second.ask(Doer.do(callers))))

    async with open_system() as system, trio.open_nursery() as nursery:
        first, second = await started(system), await started(system)
        if flood == "asks":
            nursery.start_soon(ask_forever)
        else:
            first.tell(Doer.bounce(second, lambda: is_over))
        with ours, theirs:
            await trio.sleep(0.01)
            nursery.start_soon(theirs.send, b"x")
            assert await ours.recv(1) == b"x"
        is_over.append(True)


@pytest.mark.parametrize("others", [0, 1, 30])
@pytest.mark.parametrize("way", ["tell", "publish", "broadcast", "pool", "send"])
async def test_a_loop_of_asks_does_not_outrun_a_receiver_whose_handler_suspends(way, others):
    async def note():
        await trio.lowlevel.checkpoint()
        seen.append(None)

    async def nothing():
        pass

    async def pass_on():
        if way == "send":
            await hub.send(Doer.do(note))
        else:
            send(Doer.do(note))
        for _ in range(others):  # Another busy receiver must not hide the slow one.
            quick.tell(Doer.do(nothing))

    seen, topic, group = [], Topic("lines"), Group("hubs")
    mailbox = Mailbox(32, "drop_oldest") if way == "send" else Mailbox(32)
    async with open_system() as system:
        reader, quick = await started(system), await started(system)
        if way == "pool":
            hub = await system.pool(Doer, size=1, mailbox=mailbox)
        else:
            hub = await system.spawn(Doer, mailbox=mailbox)
            topic.subscribe(hub)
            group.join(hub)
        send = {"publish": topic.publish, "broadcast": group.broadcast}.get(way, hub.tell)
        for _ in range(500):
            await reader.ask(Doer.do(pass_on))
            while quick.depth > 500:
                await trio.lowlevel.checkpoint()
    assert len(seen) == 500


@pytest.mark.parametrize(
    ("where", "limit"),
    [("same system", 8), ("behind a relay", 8), ("another system", 8), ("same system", 1), ("another system", 1)],
)
async def test_a_loop_of_tells_and_asks_does_not_overflow_a_small_mailbox(where, limit):
    async def note():
        await trio.lowlevel.checkpoint()
        seen.append(None)

    async def pass_on():
        sink.tell(Doer.do(note))

    async def nothing():
        pass

    seen = []
    async with open_system() as system, open_system() as other:
        service, relay = await started(system), await started(system)
        sink = await (other if where == "another system" else system).spawn(Doer, mailbox=Mailbox(limit))
        await sink.ask(Doer.do(nothing))
        for _ in range(500):
            if where == "behind a relay":
                relay.tell(Doer.do(pass_on))
            else:
                await pass_on()
            await service.ask(Doer.do(nothing))
        await system.wait_idle()
    assert len(seen) == 500


@pytest.mark.parametrize(("checkpoints", "pause"), [(0, 0), (1, 0), (2, 1), (4, 3)])
async def test_a_loop_of_asks_whose_handler_tells_does_not_overflow_a_mailbox_for_one(checkpoints, pause):
    async def note():
        await yield_times(checkpoints)
        seen.append(None)

    async def pass_on():
        sink.tell(Doer.do(note))

    seen = []
    async with open_system() as system:
        service, sink = await started(system), await system.spawn(Doer, mailbox=Mailbox(1))
        await sink.ask(Doer.do(callers))
        for _ in range(200):
            await yield_times(pause)
            await service.ask(Doer.do(pass_on))
        await system.wait_idle()
    assert len(seen) == 200


@pytest.mark.parametrize("checkpoints", [1, 2, 3])
async def test_a_loop_that_asks_new_actors_does_not_outrun_a_receiver(checkpoints):
    async def note():
        await yield_times(checkpoints)
        seen.append(None)

    async def body(inbox):
        async for request in inbox:
            sink.tell(Doer.do(note))
            inbox.reply(request, None)

    seen = []
    async with open_system() as system:
        sink = await system.spawn(Doer, mailbox=Mailbox(1))
        await sink.ask(Doer.do(callers))
        for _ in range(200):
            await (await system.spawn(body)).ask(Doer.do(None))
        await system.wait_idle()
    assert len(seen) == 200


@pytest.mark.parametrize("sender", ["spawner", "start", "handler", "task"])
@pytest.mark.parametrize(("checkpoints", "stops"), [(0, False), (1, False), (3, True)])
async def test_a_loop_of_spawns_does_not_outrun_a_receiver(sender, checkpoints, stops):
    async def note():
        await yield_times(checkpoints)
        seen.append(None)

    async def send_from(place):
        if place == sender:
            sink.tell(Doer.do(note))

    async def body(inbox):
        await send_from("start")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(send_from, "task")
            async for _ in inbox:
                await send_from("handler")

    seen = []
    async with open_system() as system:
        sink = await system.spawn(Doer, mailbox=Mailbox(1))
        await sink.ask(Doer.do(callers))
        for _ in range(200):
            child = await system.spawn(body)
            await send_from("spawner")
            if sender == "handler":
                child.tell("go")
            if stops:
                await child.drain()
        await system.wait_idle()
    assert len(seen) == 200


async def test_a_busy_receiver_is_released_when_it_stops():
    async with open_system() as system:
        ref = await started(system)
        for _ in range(3):
            ref.tell(Doer.do(trio.lowlevel.checkpoint))
        await ref.drain()
        stopped, ref = weakref.ref(ref), None
        await trio.testing.wait_all_tasks_blocked()
        gc.collect()
        assert stopped() is None


async def test_each_round_of_trio_takes_at_most_a_slice_of_messages():
    handled, rounds = [], 0

    async with open_system() as system:
        first, second = await started(system), await started(system)
        first.tell(Doer.bounce(second, lambda: handled.append(None) or len(handled) == 5000))
        while len(handled) < 5000:
            await trio.lowlevel.checkpoint()
            rounds += 1
    assert 5000 / 66 <= rounds < 5000


@pytest.mark.skipif(sys.platform == "win32", reason="needs fork")
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
async def test_a_child_that_a_handler_forks_does_not_continue_its_asker():
    async def fork():
        return os.fork()

    async with open_system() as system:
        pid = await (await started(system)).ask(Doer.do(fork))
        if pid == 0:
            os._exit(7)
        assert await trio.to_thread.run_sync(os.waitpid, pid, 0) == (pid, 0)


# -- asyncio


def on_asyncio(test):
    async def main():
        async with aio.open_system() as system:
            return await test(await aio.call(started(system)))

    return asyncio.run(main())


@pytest.mark.skipif(sys.platform != "linux", reason="needs epoll")
def test_an_idle_guest_run_needs_no_thread_and_still_serves_timers_and_sockets(monkeypatch):
    monkeypatch.setattr("trio._core._run.start_thread_soon", None)
    ours, theirs = socket.socketpair()

    async def wait():
        await trio.sleep(0.005)
        await trio.lowlevel.wait_readable(ours)
        return ours.recv(1)

    async def test(doer):
        asyncio.get_running_loop().call_later(0.02, theirs.send, b"x")
        return await aio.ask(doer, Doer.do(wait))

    with ours, theirs:
        assert on_asyncio(test) == b"x"


def test_a_tell_from_a_signal_handler_wakes_an_idle_loop():
    async def test(doer):
        async def reload():
            reloaded.set_result(None)

        reloaded = asyncio.get_running_loop().create_future()
        previous = signal.signal(signal.SIGUSR1, lambda *_: doer.tell(Doer.do(reload)))
        (sender := threading.Timer(0.05, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1))).start()
        try:
            async with asyncio.timeout(10):
                await reloaded
        finally:
            sender.join()
            signal.signal(signal.SIGUSR1, previous)

    on_asyncio(test)


@pytest.mark.parametrize("timeout", [0, 0.001])
def test_an_ask_that_fails_leaves_its_asyncio_task_in_no_reference_cycle(timeout):
    async def test(doer):
        await asyncio.wait([task := asyncio.create_task(aio.ask(doer, Doer.do(trio.sleep_forever), timeout=timeout))])
        assert isinstance(task.exception(), trio.TooSlowError)
        task = weakref.ref(task)
        await asyncio.sleep(0)
        assert task() is None

    gc.disable()
    try:
        on_asyncio(test)
    finally:
        gc.enable()


def test_an_ask_from_asyncio_accepts_a_mock_of_a_ref():
    assert asyncio.run(aio.ask(AsyncMock(**{"ask.return_value": 7}), "count")) == 7


def test_a_handler_does_not_run_in_the_asyncio_task_of_its_caller():
    async def look():
        return asyncio.current_task(), "ask" in await callers()

    async def test(doer):
        return [await aio.ask(doer, Doer.do(look)) for _ in range(3)][-1]

    assert on_asyncio(test) == (None, True)


def test_a_handler_continues_outside_any_asyncio_task_after_an_asyncio_call():
    async def look():
        await aio.call_asyncio(asyncio.sleep(0))
        return asyncio.current_task(), sniffio.current_async_library()

    async def test(doer):
        return await aio.ask(doer, Doer.do(look))

    assert on_asyncio(test) == (None, "trio")


@pytest.mark.parametrize("limit", ["ask", "scope"])
def test_a_timeout_applies_although_an_asyncio_call_has_blocked_the_loop(limit):
    async def block():
        time.sleep(0.1)  # noqa: ASYNC251

    async def handle():
        with trio.move_on_after(0.05 if limit == "scope" else 60):
            await aio.call_asyncio(block())
            await trio.lowlevel.checkpoint_if_cancelled()
            continued.append(None)

    async def test(doer):
        with pytest.raises(trio.TooSlowError) if limit == "ask" else nullcontext():
            await aio.ask(doer, Doer.do(handle), timeout=0.05 if limit == "ask" else None)

    continued = []
    on_asyncio(test)
    assert continued == []


@pytest.mark.parametrize("caller", ["actor", "other task"])
@pytest.mark.parametrize("checkpoints", [2, 4])
def test_a_loop_of_asyncio_calls_does_not_outrun_a_receiver_whose_handler_suspends(checkpoints, caller):
    async def nothing():
        pass

    async def main():
        async def forward():
            for _ in range(1000):
                await aio.call_asyncio(nothing())
                sink.tell(Doer.do(lambda: yield_times(checkpoints)))
            return sink.depth

        async with aio.open_system() as system:
            sink, doer = await aio.call(started(system)), await aio.call(started(system))
            return await (aio.ask(doer, Doer.do(forward)) if caller == "actor" else aio.call(forward()))

    assert asyncio.run(main()) < 50


@pytest.mark.parametrize("checkpoints", [1, 2])
def test_a_loop_of_asks_from_asyncio_does_not_outrun_a_receiver_whose_handler_suspends(checkpoints):
    async def main():
        async def pass_on():
            sink.tell(Doer.do(lambda: yield_times(checkpoints)))

        async with aio.open_system() as system:
            sink, doer = await aio.call(started(system)), await aio.call(started(system))
            for _ in range(1000):
                await aio.ask(doer, Doer.do(pass_on))
            return sink.depth

    assert asyncio.run(main()) < 50


def test_asks_from_asyncio_keep_their_order_while_another_actor_has_a_backlog():
    async def main():
        async def note(number):
            seen.append(number)

        async with aio.open_system() as system:
            busy, doer, gate = await aio.call(started(system)), await aio.call(started(system)), trio.Event()
            for _ in range(2):
                busy.tell(Doer.do(gate.wait))
            for first in range(0, 80, 4):
                numbers = range(first, first + 4)
                await asyncio.gather(*(aio.ask(doer, Doer.do(partial(note, number))) for number in numbers))
            gate.set()

    seen = []
    asyncio.run(main())
    assert seen == list(range(80))


def test_an_asyncio_call_in_a_thread_of_an_actor_belongs_to_the_run_of_that_thread():
    async def call_twice():
        return [await aio.call_asyncio(asyncio.sleep(0, number)) for number in range(2)]

    async def in_thread():
        async with aio.open_system():
            return await aio.call(call_twice())

    async def test(doer):
        return await aio.ask(doer, Doer.do(lambda: trio.to_thread.run_sync(lambda: asyncio.run(in_thread()))))

    assert on_asyncio(test) == [0, 1]


@pytest.mark.parametrize("calls_asyncio", [False, True])
def test_a_handler_that_asyncio_has_resumed_can_wait_until_all_tasks_are_blocked(calls_asyncio):
    async def wait():
        if calls_asyncio:
            await aio.call_asyncio(asyncio.sleep(0.01))
        await trio.testing.wait_all_tasks_blocked()
        return "idle"

    async def test(doer):
        await asyncio.sleep(0.01)
        return await aio.ask(doer, Doer.do(wait), timeout=10)

    assert on_asyncio(test) == "idle"


def test_an_eager_task_factory_does_not_run_an_asyncio_call_inside_a_trio_task():
    async def look():
        return trio.lowlevel.in_trio_task()

    async def test(doer):
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        return await aio.ask(doer, Doer.do(lambda: aio.call_asyncio(look())))

    assert on_asyncio(test) is False


def test_a_loop_of_asks_sends_nothing_after_its_task_is_cancelled():
    async def test(doer):
        async def note():
            handled.append(None)

        with suppress(asyncio.CancelledError):
            while True:
                await aio.ask(doer, Doer.do(note))
                if len(handled) == 5:
                    asyncio.current_task().cancel()
        asyncio.current_task().uncancel()

    handled = []
    on_asyncio(test)
    assert len(handled) == 5


@pytest.mark.parametrize("how", ["timeout", "cancellation"])
def test_an_abandoned_ask_from_asyncio_cancels_its_handler(how):
    async def hang():
        try:
            await trio.sleep_forever()
        finally:
            ended.append(None)

    async def test(doer):
        with pytest.raises(trio.TooSlowError if how == "timeout" else TimeoutError):
            async with asyncio.timeout(None if how == "timeout" else 0.2):
                await aio.ask(doer, Doer.do(hang), timeout=0.2 if how == "timeout" else None)
        assert await aio.ask(doer, Doer.do(callers))

    ended = []
    on_asyncio(test)
    assert ended == [None]


async def test_a_receiver_that_waits_for_its_cancelled_nursery_still_paces_a_loop_of_asks():
    class Ping(Request[None]):
        pass

    async def respond(inbox):
        async for message in inbox:
            inbox.reply(message, None)

    async def receive(inbox):
        async for _ in inbox:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.sleep_forever)
                nursery.cancel_scope.cancel()

    async with open_system() as system:
        responder, receiver, depths = await system.spawn(respond), await system.spawn(receive), []
        for _ in range(5):
            for number in range(100):
                receiver.tell(number)
            for _ in range(300):
                await responder.ask(Ping())
            depths.append(receiver.depth)
    assert depths == [0] * 5


async def test_a_backlog_leaves_the_sleep_data_of_a_handler_whose_abort_has_failed():
    tasks, seen = [], []

    async def receive(inbox):
        async for message in inbox:
            if message == "wait":
                tasks.append(task := trio.lowlevel.current_task())
                task.custom_sleep_data = "request"
                with trio.move_on_after(0):
                    await trio.lowlevel.wait_task_rescheduled(lambda _: trio.lowlevel.Abort.FAILED)

    async with open_system() as system:
        waiting, other = await system.spawn(receive), await system.spawn(receive)
        waiting.tell("wait")
        await trio.testing.wait_all_tasks_blocked()
        waiting.tell("queued")
        other.tell("woken")
        seen.append(tasks[0].custom_sleep_data)
        trio.lowlevel.reschedule(tasks[0])
    assert seen == ["request"]
