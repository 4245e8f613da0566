"""An instance holds context managers with `context.enter`, and leaves no scope open in any other way."""

from contextlib import AsyncExitStack, ExitStack, asynccontextmanager

import pytest
import trio
import trio.lowlevel

from actors import Actor, ActorCrashed, ActorStopped, Backoff, StartFailed, handles, open_system
from lifecycle import ContractViolation
from tests.actors._systems import Ask, Crash, Do, Doer, DoNow, supervised
from tests.actors.node._pair import open_pair


@asynccontextmanager
async def client(log, name, fails_after=None):
    async def read():
        await trio.sleep(fails_after or float("inf"))
        raise ConnectionError(name)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read)
        log.append(f"open {name}")
        try:
            yield name
        except Exception as error:
            log.append(type(error))
            raise
        finally:
            log.append(f"close {name}")
            nursery.cancel_scope.cancel()


class Owner(Doer):
    def __init__(self, log, fails_after=None):
        self.log, self.fails_after = log, fails_after

    async def started(self):
        assert await self.context.enter(client(self.log, "a", self.fails_after)) == "a"
        await self.context.enter(client(self.log, "b"))

    async def stopping(self, reason):
        self.log.append("stopping")

    async def restarting(self, cause):
        self.log.append("restarting")


async def crash(_):
    raise Crash


@pytest.mark.parametrize(
    ("how", "exits"),
    [
        ("stop", ["close b", "close a"]),
        ("drain", ["close b", "close a"]),
        ("kill", [ActorStopped, "close b", ActorStopped, "close a"]),
    ],
)
async def test_managers_exit_in_reverse_order_after_the_hook(system, how, exits):
    log = []
    ref = await system.spawn(Owner, log)
    assert not (await getattr(ref, how)()).failed
    assert log == ["open a", "open b", "stopping", *exits]


async def test_managers_see_a_crash_and_exit_before_the_backoff(system):
    log = []
    ref = await supervised(system, Owner, log, backoff=Backoff(10))
    with pytest.raises(ActorCrashed):
        await ref.ask(Do(crash))
    await trio.sleep(1)
    assert log[2:] == ["restarting", Crash, "close b", Crash, "close a"]
    assert await ref.ask(DoNow(lambda actor: actor.log[7:])) == ["open a", "open b"]
    assert system.crashes == 1


async def test_managers_exit_after_a_failed_start(system):
    class Broken(Owner):
        async def started(self):
            await super().started()
            raise Crash

    log = []
    with pytest.raises(StartFailed) as raised:
        await system.spawn(Broken, log)
    assert isinstance(raised.value.cause, Crash)
    assert log[2:] == [Crash, "close b", Crash, "close a"]


async def test_failing_manager_crashes_its_actor_even_under_resume(system):
    log = []
    ref = await supervised(system, Owner, log, 5, on={Exception: "resume"})
    with pytest.raises(ActorCrashed) as raised:
        await ref.ask(Do(lambda _: trio.Event().wait()))
    assert pytest.RaisesGroup(ConnectionError).matches(raised.value.cause)
    await ref.ask(DoNow(id))
    steps = [step for step in log[2:] if isinstance(step, str)]
    assert steps == ["close b", "close a", "restarting", "open a", "open b"]
    assert system.crashes == 1


@pytest.mark.actor_system(unread_failures=Crash)
async def test_actor_that_restarts_in_a_drain_enters_its_managers_again(system):
    log = []
    ref = await supervised(system, Owner, log)
    ref.tell(Do(crash))
    ref.tell(DoNow(lambda _: log.append("handled")))
    await ref.drain()
    assert log[-6:] == ["open a", "open b", "handled", "stopping", "close b", "close a"]


async def test_cancelled_or_failed_entry_leaves_nothing_open(system):
    log = []

    @asynccontextmanager
    async def slow(seconds):
        async with client(log, "slow"):
            await trio.sleep(seconds)
        raise Crash
        yield

    async def try_to_enter(actor):
        with trio.move_on_after(1):
            await actor.context.enter(slow(2))
        with pytest.raises(Crash):
            await actor.context.enter(slow(0))
        with pytest.raises(TypeError, match="Await the call first"):
            await actor.context.enter(crash(actor))

    await (await system.spawn(Doer)).ask(Do(try_to_enter))
    assert log == ["open slow", "close slow"] * 2


async def test_tasks_of_a_bare_nursery_end_with_the_instance(system):
    ref = await system.spawn(Doer)
    nursery = await ref.ask(Do(lambda actor: actor.context.enter(trio.open_nursery())))
    nursery.start_soon(trio.sleep_forever)
    start = trio.current_time()
    await ref.stop()
    assert (nursery.child_tasks, trio.current_time()) == (frozenset(), start)


async def test_exit_that_hangs_is_cancelled_and_the_others_follow(system, caplog):
    @asynccontextmanager
    async def hanging():
        yield
        await trio.sleep_forever()

    log = []
    ref = await system.spawn(Owner, log)
    await ref.ask(Do(lambda actor: actor.context.enter(hanging())))
    await ref.stop()
    assert log[-4:] == [ActorStopped, "close b", ActorStopped, "close a"]
    assert "timed out" in caplog.text


@pytest.mark.actor_system(unread_failures=ContractViolation)
@pytest.mark.parametrize("then_raise", [False, True])
@pytest.mark.parametrize("kind", ["nursery", "scope"])
@pytest.mark.parametrize("place", ["handler", "task", "started", "stopping"])
async def test_scope_that_is_left_open_fails_only_its_actor(autojump_clock, place, kind, then_raise):
    stack = AsyncExitStack()

    async def leave_open(*_):
        if kind == "scope":
            stack.enter_context(trio.CancelScope(shield=True))
        else:
            await stack.enter_async_context(client([], "a"))
        if then_raise:
            raise Crash

    async with open_system() as system:
        if place == "started":
            with pytest.raises(StartFailed, match=r"context\.enter"):
                await system.spawn(type("Leaky", (Doer,), {place: leave_open}))
        else:
            ref = await supervised(system, type("Leaky", (Doer,), {place: leave_open}), restart="temporary")
            if place == "handler":
                ref.tell(Do(leave_open))
            elif place == "task":
                ref.tell(DoNow(lambda actor: actor.context.start_soon(leave_open)))
            exit_ = await (ref.stop() if place == "stopping" else ref.wait_stopped())
            assert "context.enter" in str(exit_.cause)
        await stack.aclose()  # Its owner can still exit it, from any task.
        assert await (await system.spawn(Doer)).ask(DoNow(lambda _: "running")) == "running"


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("truth", [lambda _: False, lambda _: 1 / 0], ids=["false", "raises"])
async def test_exception_of_a_manager_is_kept_whatever_its_truth_value(autojump_clock, truth):
    kind = type("Declined", (Crash,), {"__bool__": truth})

    @asynccontextmanager
    async def failing(on_entry):
        if not on_entry:
            yield
        raise kind

    async def enter_both(actor):
        with pytest.raises(kind):
            await actor.context.enter(failing(on_entry=True))
        await actor.context.enter(failing(on_entry=False))

    async with open_system() as system:
        ref = await supervised(system, Doer)
        await ref.ask(Do(enter_both))
        exit_ = await ref.stop()
    assert type(exit_.cause) is kind


async def test_failure_of_a_cancelled_entry_is_logged(system, caplog):
    @asynccontextmanager
    async def connecting():
        try:
            await trio.sleep_forever()
        finally:
            raise ConnectionError("cannot close")
        yield

    async def give_up(actor):
        with trio.move_on_after(1):
            await actor.context.enter(connecting())

    await (await system.spawn(Doer)).ask(Do(give_up))
    assert "cannot close" in caplog.text


@pytest.mark.actor_system(unread_failures=Crash)
async def test_manager_sees_the_crash_after_another_has_timed_out(system):
    seen = []

    class Transaction:
        def __enter__(self):
            pass

        def __exit__(self, kind, *_):
            seen.append(kind)

    @asynccontextmanager
    async def hanging():
        try:
            yield
        finally:
            await trio.sleep_forever()

    async def enter_and_crash(actor):
        await actor.context.enter(Transaction())
        await actor.context.enter(hanging())
        raise Crash

    ref = await supervised(system, Doer)
    ref.tell(Do(enter_and_crash))
    await ref.ask(DoNow(id))
    assert seen == [Crash]


async def test_failure_inside_a_nursery_that_is_left_open_is_logged(system, caplog):
    stack = AsyncExitStack()

    async def leave_open(_):
        await stack.enter_async_context(client([], "lost the feed", fails_after=1))
        await trio.sleep_forever()

    with pytest.raises(ActorCrashed, match=r"context\.enter"):
        await (await supervised(system, Doer)).ask(Do(leave_open))
    assert "ConnectionError: lost the feed" in caplog.text
    with pytest.RaisesGroup(ConnectionError):
        await stack.aclose()


@pytest.mark.parametrize("then_raise", [False, True])
@pytest.mark.parametrize("caller", ["local", "remote"])
async def test_scope_that_an_inline_handler_leaves_open_does_not_affect_its_caller(autojump_clock, caller, then_raise):
    stack = ExitStack()

    class Leaky(Actor[Ask]):
        @handles(Ask)
        def answer(self, msg: Ask) -> int:
            if msg.n:
                stack.enter_context(trio.move_on_after(1))
                if then_raise:
                    raise Crash
            return msg.n

    async with open_pair() as pair:
        ref = await supervised(pair.there, Leaky)
        if caller == "remote":
            pair.b.export(ref, "leaky")
            ref = await pair.find("leaky", Leaky)
        await trio.sleep(1)
        with trio.fail_after(10):
            with pytest.raises(ActorCrashed, match=r"The handler of Ask .*context\.enter"):
                await ref.ask(Ask(1))
            await trio.sleep(2)
            stack.close()
            assert await ref.ask(Ask(0)) == 0


async def test_inline_handler_can_move_its_caller_to_another_nursery(system):
    ref = await supervised(system, Doer)
    await trio.sleep(1)

    async def serve(task_status):
        await ref.ask(DoNow(lambda _: task_status.started("ready")))

    async with trio.open_nursery() as nursery:
        assert await nursery.start(serve) == "ready"
    assert ref.generation == 1
