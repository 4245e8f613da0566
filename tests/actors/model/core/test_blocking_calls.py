"""An actor does not continue beside a blocking call that it began, and waits for a thread as for mailbox space."""

import threading
from contextlib import asynccontextmanager, contextmanager, suppress
from math import inf

import pytest
import trio

from actors import Actor, ActorCrashed, Child, handles, one_for_all, one_for_one, open_system
from lifecycle import (
    LaneFull,
    LanePolicy,
    LaneQueueTimedOut,
    LaneSettings,
    LaneTaskTimedOut,
    RuntimeConfig,
    open_runtime,
)
from tests.actors._systems import Do


class Gate:
    """A blocking function that returns when the test lets it. The tests move the clock themselves."""

    def __init__(self):
        self.log, self.entered, self.is_open = [], threading.Semaphore(0), threading.Event()

    def __call__(self):
        self.entered.release()
        assert self.is_open.wait(60)
        self.log.append("thread")
        return "result"

    async def reached(self):
        assert await trio.to_thread.run_sync(self.entered.acquire, True, 60)

    async def open(self):
        await trio.testing.wait_all_tasks_blocked()
        self.is_open.set()


@pytest.fixture
def gate():
    yield (gate := Gate())
    gate.is_open.set()


class Runner(Actor[Do | str]):
    def __init__(self, log):
        self.log = log

    @handles(Do)
    async def do(self, msg):
        return await msg.fn(self.context)

    @handles(str)
    def note(self, text):
        self.log.append(text)


async def function_runner(inbox, log):
    async for msg in inbox:
        if isinstance(msg, Do):
            inbox.reply(msg, await msg.fn(inbox.context))
        else:
            log.append(msg)


def lane(context):
    return context.service.lanes.storage_io


@asynccontextmanager
async def in_background(function, *args):
    async def run():
        with suppress(ActorCrashed):
            await function(*args)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        yield nursery


@pytest.mark.parametrize("body", [Runner, function_runner])
@pytest.mark.parametrize("how", ["lane", "system's lane", "nursery", "own timeout", "deadline", "to_thread"])
async def test_next_message_waits_for_the_thread(mock_clock, gate, body, how):
    async def work(context):
        if how == "nursery":
            async with trio.open_nursery() as nursery:
                nursery.start_soon(lane(context).run, gate)
        elif how == "deadline":
            with suppress(LaneTaskTimedOut):
                await lane(context).run(gate, deadline=trio.current_time() + 0.5)
        elif how == "to_thread":
            await trio.to_thread.run_sync(gate)
        else:
            with trio.move_on_after(0.5 if how == "own timeout" else 100):
                await lane(context.system if how == "system's lane" else context).run(gate)

    async def ask():
        with suppress(trio.TooSlowError):
            await ref.ask(Do(work), timeout=1)

    async with open_system(slices="count") as system:
        ref = await system.spawn(body, gate.log)
        async with in_background(ask):
            await gate.reached()
            mock_clock.jump(0.6)
            await trio.testing.wait_all_tasks_blocked()
            mock_clock.jump(0.6)  # The caller returns while the thread runs.
        ref.tell("next")
        await gate.open()
    assert (gate.log, system.report.is_healthy()) == (["thread", "next"], True)


@pytest.mark.parametrize("fails", [False, True])
async def test_handler_is_cancelled_when_the_thread_has_ended(mock_clock, gate, fails):
    def call():
        gate()
        if fails:
            raise OSError

    async def work(context):
        try:
            gate.log.append(await lane(context).run(call))
        finally:
            gate.log.append("finally")

    async with open_system() as system:
        async with in_background((await system.spawn(Runner, gate.log)).ask, Do(work)) as nursery:
            await gate.reached()
            nursery.cancel_scope.cancel()
        await gate.open()
    assert (gate.log, system.crashes) == (["thread", "finally"], 0)


async def test_own_cancel_scope_still_ends_the_wait_at_once(mock_clock, gate):
    async def work(context):
        with trio.move_on_after(1):
            await lane(context).run(gate)
        return "fallback"

    async def advance():
        await gate.reached()
        mock_clock.jump(1)

    async with open_system() as system, in_background(advance):
        assert await (await system.spawn(Runner, gate.log)).ask(Do(work)) == "fallback"
        await gate.open()


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("place", ["handler", "abandoned", "task"])
@pytest.mark.parametrize("how", ["stop", "kill", "group restart", "crash"])
async def test_resources_hooks_and_restarts_wait_for_the_thread(mock_clock, gate, place, how):
    @contextmanager
    def resource():
        try:
            yield
        finally:
            gate.log.append("exit")

    class Owner(Runner):
        async def started(self):
            if self.context.ref.generation == 1:
                await self.context.enter(resource())

        async def stopping(self, reason):
            if self.context.ref.generation == 1:
                gate.log.append("hook")

        restarting = stopping

    scope = trio.CancelScope()

    async def call(context):
        with scope:
            await lane(context).run(gate)

    async def start(context):
        context.start_soon(call, context)

    async def fail(context):
        raise OSError

    async def nothing(context):
        pass

    async with open_system() as system:
        children = Child(Owner, gate.log, shutdown=0), Child(Runner, [])
        owner, other = (await system.supervise(one_for_all(), *children)).children()
        owner.tell(Do(start if place == "task" else call))
        await gate.reached()
        if place == "abandoned":
            scope.cancel()
        if how in ("stop", "kill"):
            async with in_background(getattr(owner, how)):
                await gate.open()
        else:
            (owner if how == "crash" else other).tell(Do(fail))
            await gate.open()
            await owner.ask(Do(nothing))
    assert gate.log == ["thread", "hook", "exit"]


async def test_wait_ends_at_the_task_timeout(mock_clock, gate):
    async with open_system() as system:
        ref = await system.spawn(Runner, gate.log)
        async with in_background(ref.ask, Do(lambda context: lane(context).run(gate, task_timeout=3))) as nursery:
            await gate.reached()
            nursery.cancel_scope.cancel()
        ref.tell("next")
        for seconds, log in (2.9, []), (0.2, ["next"]):
            mock_clock.jump(seconds)
            await trio.testing.wait_all_tasks_blocked()
            assert gate.log == log
        await gate.open()


async def test_wait_leaves_the_hook_its_time_at_the_shutdown_deadline(mock_clock, gate):
    class Owner(Runner):
        async def stopping(self, reason):
            await trio.lowlevel.checkpoint()
            gate.log.append(trio.current_time())
            gate.is_open.set()

    async with open_system(shutdown_within=10) as system:
        (await system.spawn(Owner, gate.log)).tell(Do(lambda context: lane(context).run(gate)))
        await gate.reached()
        system.drain()
        mock_clock.jump(9)
    assert gate.log == [9, "thread"]


async def test_hook_can_still_end_the_call_of_a_background_task(mock_clock, gate, caplog):
    class Reader(Actor):
        async def started(self):
            self.context.start_soon(lane(self.context).run, gate)

        async def stopping(self, reason):
            gate.is_open.set()

    async with open_system() as system:
        await system.spawn(Reader)
        await gate.reached()
        system.drain()
        await trio.testing.wait_all_tasks_blocked()
        mock_clock.jump(0.5)
    assert (gate.log, system.report.is_healthy()) == (["thread"], True)
    assert caplog.text.count("start_thread(fn, name=..., wake=...)") == 1


@pytest.mark.actor_system(unread_failures=OSError)
async def test_restart_of_a_parent_waits_for_the_call_of_a_childs_task(mock_clock, gate):
    class Reader(Actor):
        async def started(self):
            self.context.start_soon(lane(self.context).run, gate)

    class Parent(Runner):
        async def started(self):
            gate.log.append("start")
            if self.context.ref.generation == 1:
                await self.context.spawn(Reader)

    async def fail(context):
        raise OSError

    async with open_system() as system:
        (parent,) = (await system.supervise(one_for_one(), Child(Parent, gate.log))).children()
        await gate.reached()
        parent.tell(Do(fail))
        await advance(mock_clock, 20)
        await gate.open()
        await parent.ask("end")
    assert gate.log == ["start", "thread", "start", "end"]


@asynccontextmanager
async def busy_pool(gate, config, **options):
    """Start 40 calls on a lane with 4 threads and 16 places in its queue, and yield the classes of their errors."""
    errors = []

    async def call(context):
        try:
            await lane(context).run(gate, **options)
        except (LaneFull, LaneQueueTimedOut, LaneTaskTimedOut) as error:
            errors.append(type(error))

    async with open_runtime(RuntimeConfig(signals=False, **config)) as runtime, open_system(runtime) as system:
        (await system.pool(Runner, [], size=40, strategy=one_for_one(max_restarts=0))).broadcast(Do(call))
        for _ in range(4):
            await gate.reached()
        await trio.testing.wait_all_tasks_blocked()
        yield errors
        await gate.open()


async def advance(clock, seconds):
    for _ in range(seconds):
        clock.jump(1)
        await trio.testing.wait_all_tasks_blocked()


async def test_with_default_limits_a_call_waits_for_a_thread(mock_clock, gate):
    async with busy_pool(gate, {"parallelism": 1}) as errors:
        await advance(mock_clock, 25)
    assert (errors, len(gate.log)) == ([], 40)


async def test_waiting_calls_fail_once_all_threads_have_timed_out(mock_clock, gate):
    async with busy_pool(gate, {"parallelism": 1}) as errors:
        await advance(mock_clock, 36)
    assert (errors.count(LaneTaskTimedOut), errors.count(LaneQueueTimedOut)) == (4, 36)


@pytest.mark.parametrize(
    ("config", "options"),
    [
        ({"lanes": LaneSettings.uniform(LanePolicy(max_concurrency=4, max_queue=16))}, {}),
        ({"parallelism": 1}, {"queue_timeout": 5}),
    ],
    ids=["settings", "queue_timeout"],
)
async def test_limits_that_the_program_has_set_still_refuse(mock_clock, gate, config, options):
    async with busy_pool(gate, config, **options) as errors:
        await advance(mock_clock, 6)
    assert (errors.count(LaneFull), errors.count(LaneQueueTimedOut), len(gate.log)) == (20, 16, 4)


async def test_waiting_actors_leave_the_queue_to_other_callers(mock_clock, gate):
    config = RuntimeConfig(signals=False, parallelism=1)
    async with open_runtime(config) as runtime, open_system(runtime) as system:
        (await system.pool(Runner, [], size=40)).broadcast(Do(lambda context: lane(context).run(gate)))
        await gate.reached()
        await trio.testing.wait_all_tasks_blocked()
        async with in_background(gate.open):
            assert await lane(system).run(int, "1") == 1


async def test_wait_behind_calls_without_a_timeout_is_logged_once(mock_clock, gate, caplog):
    async with busy_pool(gate, {"parallelism": 1}, task_timeout=inf) as errors:
        await advance(mock_clock, 100)
    assert (errors, caplog.text.count("no thread has become free for 30 s")) == ([], 1)
