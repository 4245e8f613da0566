"""`System.wait_idle`: what it waits for, what it ignores, and what it says when it is given up."""

import re
import signal
from functools import partial
from math import inf

import pytest
import trio

from actors import (
    Actor,
    ActorStopped,
    Backoff,
    Call,
    Child,
    Mailbox,
    Supervisor,
    System,
    SystemStopped,
    WouldDeadlock,
    method,
    one_for_one,
    open_system,
)
from actors.testing import Deadlocked, explore, run_virtual


async def sleeper(inbox, output=None):
    async for seconds in inbox:
        await trio.sleep(seconds)
        if output is not None:
            await output.send(seconds)


class Runner(Actor[Call["Runner"]]):
    @method
    def call(self, fn) -> None:
        fn(self.context)

    @method
    async def run(self, fn) -> None:
        await fn()

    @method
    def hold(self) -> None:
        if trio.current_time() == 0:
            self.context.stash()


async def start_work(system, kind, seconds):
    """Keep the actor `/busy` busy for `seconds`."""

    async def work():
        await trio.sleep(seconds)

    async def function(inbox):
        async for _ in inbox:
            inbox.done()
            await work()

    class SlowToStop(Runner):
        async def stopping(self, reason):
            await work()

    if kind in ("function", "restart"):
        strategy = one_for_one(backoff=Backoff(min(seconds, 1e6), max=1e6))
        body = function if kind == "function" else Runner
        ref = await (await system.supervise(strategy)).start(Child(body, name="busy"))
        ref.tell(Runner.call(lambda _: 1 / 0))
        return
    ref = await system.spawn(SlowToStop if kind == "stop" else Runner, name="busy")
    match kind:
        case "handler":
            ref.tell(Runner.run(work))
        case "service":
            ref.tell(Runner.call(lambda context: context.start_service(work, name="upload")))
        case "stop":
            ref.tell(Runner.call(lambda context: context.stop()))
        case "stash":
            ref.tell(Runner.hold())
            release = Runner.call(lambda context: context.unstash_all())
            ref.tell(Runner.call(lambda context: context.send_after(seconds, release)))


DESCRIPTIONS = {
    "handler": r"/busy is handling Runner.run for .* at .*test_wait_idle.py:\d+",
    "service": r"/busy runs the start_service task upload, at .*test_wait_idle.py:\d+",
    "function": r"/busy is not reading its inbox, at .*test_wait_idle.py:\d+",
    "restart": "/busy is restarting after ZeroDivisionError",
    "stop": "/busy is stopping",
    "stash": "/busy has stashed messages",
}


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("kind", DESCRIPTIONS)
async def test_wait_ends_exactly_when_the_work_does(actor_system_both, kind):
    await start_work(actor_system_both, kind, 4)
    await actor_system_both.wait_idle()
    assert trio.current_time() == 4


def test_wait_ends_with_the_last_result():
    async def test(system):
        results = []

        async def collect(inbox):
            async for seconds in inbox:
                results.append(seconds)  # noqa: PERF401

        pool = await system.pool(sleeper, await system.spawn(collect, mailbox=Mailbox(1)), size=2, mailbox=Mailbox(1))
        first = await system.spawn(sleeper, pool)
        for seconds in (0, 100, 0, 0, 50):
            first.tell(seconds)
        await system.wait_idle()
        assert sorted(results) == [0, 0, 0, 50, 100]

    explore(test, schedules=20)


async def test_timers_and_start_soon_tasks_do_not_count_even_if_they_spin(actor_system):
    async def spin():
        while True:
            await trio.lowlevel.checkpoint()

    ref = await actor_system.spawn(Runner)
    ref.tell(Runner.call(lambda context: context.send_every(1, Runner.hold())))
    ref.tell(Runner.call(lambda context: context.start_soon(spin)))
    await actor_system.wait_idle()
    assert trio.current_time() == 0


async def test_runnable_task_can_pass_on_a_reply_and_several_tasks_can_wait(actor_system):
    ref = await actor_system.spawn(Runner)

    async def ask_repeatedly():
        for _ in range(5):
            await ref.ask(Runner.run(partial(trio.sleep, 1)))
            await trio.lowlevel.checkpoint()

    async def wait():
        await actor_system.wait_idle()
        assert trio.current_time() == 5

    async with trio.open_nursery() as nursery:
        for task in (wait, ask_repeatedly, wait):
            nursery.start_soon(task)


async def test_only_code_that_counts_as_work_cannot_wait(actor_system):
    results = {}

    async def attempt(place):
        try:
            results[place] = await actor_system.wait_idle()
        except WouldDeadlock as error:
            results[place] = error.path

    async def actor(inbox):
        await attempt("start")
        async with trio.open_nursery() as nursery:
            async for _ in inbox:
                await attempt("handler")
                inbox.context.start_service(attempt, "service")
                inbox.context.start_soon(attempt, "task")
                nursery.start_soon(attempt, "nursery")

    (await actor_system.spawn(actor, name="a")).tell(1)
    await trio.sleep(1)
    assert results == {"start": "/a", "handler": "/a", "service": "/a", "task": None, "nursery": None}


@pytest.mark.parametrize(("end", "stopped_at"), [(System.drain, 4), (System.stop, 2), (System.kill, 1)])
async def test_shutdown_raises_after_the_actors_have_stopped_and_ends_the_block_normally(
    autojump_clock, end, stopped_at
):
    raised_at = []
    async with open_system() as system:
        ref, other = await system.spawn(sleeper), await system.spawn(Runner)
        ref.tell(2)
        ref.tell(2)
        other.tell(Runner.call(lambda context: context.send_after(1, Runner.call(lambda _: end(system)))))
        try:
            await system.wait_idle()
        except (SystemStopped, trio.Cancelled) as error:
            assert isinstance(error, SystemStopped) or end is System.kill
            raised_at.append(trio.current_time())
            raise
    assert raised_at == [stopped_at]
    with pytest.raises(SystemStopped):
        await system.wait_idle()


@pytest.mark.parametrize("steps", range(4))
async def test_shutdown_that_takes_no_time_raises_too(autojump_clock, steps):
    async def drain():
        for _ in range(steps):
            await trio.lowlevel.checkpoint()
        system.drain()

    async with open_system() as system:
        (await system.spawn(Runner)).tell(Runner.run(drain))
        with pytest.raises(SystemStopped) as caught:
            await system.wait_idle()
    assert caught.value.name == system.name


async def test_failure_of_an_unsupervised_actor_is_not_idleness(autojump_clock):
    with pytest.RaisesGroup(ValueError):
        async with open_system() as system:
            (await system.spawn(sleeper)).tell(-1)
            await system.wait_idle()
            pytest.fail("the batch looks complete")


# -- diagnosis


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("kind", DESCRIPTIONS)
@pytest.mark.parametrize("cause", ["timeout", "outer timeout", "shutdown", "Ctrl-C"])
def test_interrupted_wait_names_only_the_busy_actor(caplog, kind, cause):
    @trio.lowlevel.enable_ki_protection
    async def interrupt(actions):
        await trio.sleep(5)
        actions[cause]()

    async def main():
        async with trio.open_nursery() as nursery, open_system() as system:
            await system.spawn(sleeper, name="bystander")
            await start_work(system, kind, 20)
            with trio.CancelScope() as scope:
                actions = {
                    "timeout": scope.cancel,
                    "outer timeout": nursery.cancel_scope.cancel,
                    "shutdown": system.drain,
                }
                nursery.start_soon(interrupt, actions | {"Ctrl-C": partial(signal.raise_signal, signal.SIGINT)})
                await system.wait_idle()

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        run_virtual(main)
    except* KeyboardInterrupt:
        assert cause == "Ctrl-C"
    finally:
        signal.signal(signal.SIGINT, previous)
    (warning,) = (text for text in caplog.messages if text.startswith("wait_idle"))
    assert re.search(f"after 5.0 s. Still busy: {DESCRIPTIONS[kind]}[^;]*$", warning), warning


async def test_short_waits_of_a_progress_loop_log_nothing(actor_system, caplog):
    await start_work(actor_system, "handler", 4.5)
    for _ in range(5):
        with trio.move_on_after(1):
            await actor_system.wait_idle()
    assert (trio.current_time(), caplog.messages) == (4.5, [])


@pytest.mark.parametrize("kind", ["handler", "service", "function"])
def test_deadlocked_names_the_busy_actor(monkeypatch, kind):
    async def main():
        async with open_system() as system:
            await start_work(system, kind, inf)
            await system.wait_idle()

    monkeypatch.setattr("actors.testing._watchdog.GRACE", 0)
    with pytest.raises(Deadlocked, match=rf"in wait_idle\(\) while {DESCRIPTIONS[kind]}"):
        run_virtual(main)


@pytest.mark.parametrize("kind", ["handler", "service", "function"])
@pytest.mark.parametrize(("seconds", "drains", "is_advised"), [(60, False, True), (60, True, False), (1, False, False)])
async def test_work_that_is_lost_by_leaving_the_block_advises_the_wait(
    autojump_clock, caplog, kind, seconds, drains, is_advised
):
    async with open_system() as system:
        await start_work(system, kind, seconds)
        await trio.sleep(0.1)
        if drains:
            system.drain()
    assert any("system.wait_idle()" in text for text in caplog.messages) == is_advised


@pytest.mark.parametrize("is_nested", [False, True])
async def test_refusal_does_not_advise_the_start_order_that_the_program_has(autojump_clock, is_nested):
    errors = []

    async def sender(inbox):
        inbox.ready()
        await trio.sleep(8)
        try:
            await store.send(0)
        except ActorStopped as error:
            errors.append(str(error))

    async with open_system(shutdown_within=10) as system:
        children = await system.supervise(one_for_one())
        store = await children.start(Child(sleeper))
        body = (Supervisor, one_for_one(), Child(sender)) if is_nested else (sender,)
        await children.start(Child(*body, name="sender"))
    (error,) = errors
    assert error.endswith("The system is shutting down. Catch ActorStopped and stop sending.")
