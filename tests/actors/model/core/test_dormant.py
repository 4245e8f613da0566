"""A class actor without hooks has no task until it needs one. Nothing else tells it from one with `inline=False`.

The test kit has no dormant actors, so these tests open their own systems.
"""

import gc
import itertools
import signal
import sys
import weakref
from contextlib import asynccontextmanager
from contextvars import ContextVar

import pytest
import trio
from hypothesis import given, settings, strategies as st
from opentelemetry import baggage, context as trace_context
from trio.testing import MockClock, wait_all_tasks_blocked

from actors import (
    Actor,
    ActorError,
    Call,
    Child,
    InvalidSetting,
    Mailbox,
    NameTaken,
    StartFailed,
    SystemStopped,
    Terminated,
    handles,
    method,
    one_for_all,
    one_for_one,
    open_system,
)
from lifecycle import RuntimeConfig, open_runtime
from tests._scale import scaled

USER = ContextVar("user", default="")


class Crash(Exception):
    pass


class Doer(Actor[Call["Doer"] | Terminated]):
    def __init__(self, key=None, log=None):
        self.log, self.total = log, 0

    @method
    def do(self, step: object) -> object:
        return step(self)

    @method
    async def wait(self, step: object) -> object:
        await trio.lowlevel.checkpoint()
        return step(self)

    @handles(Terminated)
    def terminated(self, msg):
        self.log.append(msg.reason.kind)


class Recorder(Actor[int]):
    def __init__(self, log):
        self.log = log

    @handles(int)
    async def record(self, msg):
        self.log.append(msg)


async def count_rounds(rounds):
    while True:
        rounds.append(None)
        await trio.lowlevel.checkpoint()


def add(actor):
    actor.total += 1
    return actor.total


def crash(actor):
    raise Crash


class SpawnedTasks(trio.abc.Instrument):
    def __init__(self):
        self.count = 0
        trio.lowlevel.add_instrument(self)

    def task_spawned(self, task):
        self.count += 1


async def spawn(system, body, *args):
    return await system.spawn(body, None, *args)


async def supervise(system, body, *args):
    return await (await system.supervise(one_for_one())).start(Child(body, None, *args))


async def by_key(system, body, *args):
    keys = await system.per_key(body, *args)
    return await keys.ask(None, Doer.do(lambda actor: actor.context.ref))


STARTS = pytest.mark.parametrize("start", [spawn, supervise, by_key])


@pytest.mark.parametrize("end", ["stop", "drain", "kill"])
async def test_actors_live_and_end_without_tasks(autojump_clock, end):
    async with open_system() as system:
        supervision, keys = await system.supervise(one_for_one()), await system.per_key(Doer)
        tasks = SpawnedTasks()
        for key in range(50):
            for ref in (await system.spawn(Doer), await supervision.start(Child(Doer))):
                assert [await ref.ask(Doer.do(add)) for _ in range(2)] == [1, 2]
            assert await keys.ask(key, Doer.do(add)) == 1
        await system.wait_idle()
        assert {actor.state for actor in system.dump().actors} == {"idle"}
        getattr(system, end)()
    assert tasks.count < 10
    assert system.report.totals().total == 152
    assert system.report.is_healthy()


@STARTS
@pytest.mark.parametrize(("end", "kind"), [("stop", "stopped"), ("drain", "drained"), ("kill", "killed")])
async def test_a_stop_is_a_checkpoint_that_notifies_watchers_and_frees_the_actor(autojump_clock, start, end, kind):
    async with open_system() as system:
        log = []
        ref, watcher = await start(system, Doer), await spawn(system, Doer, log)
        instance = await ref.ask(Doer.do(weakref.ref))
        await watcher.ask(Doer.do(lambda actor: actor.context.watch(ref)))
        gc.disable()
        try:
            with trio.testing.assert_checkpoints():
                assert (await getattr(ref, end)()).kind == kind
            assert instance() is None
        finally:
            gc.enable()
        await system.wait_idle()
        assert log == [kind]


@STARTS
async def test_the_task_takes_over_the_context_variables_with_their_tokens(autojump_clock, start):
    def set_user(actor):
        actor.context.ref.tell(Doer.do(add))  # This starts the task, before the variable changes.
        actor.token = USER.set("ada")

    def reset_user(actor):
        user = USER.get()
        USER.reset(actor.token)
        return user, USER.get()

    async with open_system() as system:
        USER.set("spawner")
        ref = await start(system, Doer)
        USER.set("caller")
        await ref.ask(Doer.do(set_user))
        assert await ref.ask(Doer.wait(reset_user)) == ("ada", "spawner")
        assert USER.get() == "caller"


@STARTS
async def test_a_task_that_a_tell_starts_has_the_variables_of_the_spawner(autojump_clock, start):
    seen = []
    async with open_system() as system:
        USER.set("spawner")
        ref = await start(system, Doer)
        USER.set("caller")
        ref.tell(Doer.do(lambda actor: seen.append(USER.set("ada"))))
        await system.wait_idle()
        assert seen[0].old_value == "spawner"
        assert await ref.ask(Doer.do(lambda actor: (USER.get(), USER.reset(seen[0])))) == ("ada", None)
        assert USER.get() == "caller"


async def test_a_handler_can_use_a_token_of_a_supervised_factory(autojump_clock):
    class Setter(Doer):
        def __init__(self, key):
            self.token = USER.set("ada")

    async with open_system() as system:
        ref = await supervise(system, Setter)
        assert await ref.ask(Doer.wait(lambda actor: USER.reset(actor.token) or USER.get())) == ""


@STARTS
async def test_a_background_task_can_enter_a_manager_and_ends_with_its_actor(autojump_clock, start):
    log = []

    @asynccontextmanager
    async def manager():
        try:
            yield "entered"
        finally:
            log.append("exited")

    async def background(context):
        await trio.sleep(1)
        log.append(await context.enter(manager()))
        try:
            await trio.sleep_forever()
        finally:
            log.append("cancelled")

    async with open_system() as system:
        ref = await start(system, Doer)
        await ref.ask(Doer.do(lambda actor: actor.context.start_soon(background, actor.context)))
        await trio.sleep(2)
        await ref.stop()
        assert log == ["entered", "cancelled", "exited"]


async def test_a_slow_stop_is_logged(autojump_clock, caplog):
    async with open_system() as system:
        ref = await system.spawn(Doer)
        await ref.ask(Doer.do(lambda actor: actor.context.start_service(trio.sleep, 7)))
        await ref.stop()
    assert "is waiting for a background task" in caplog.text


async def test_a_shutdown_waits_for_the_timer_that_answers_a_deferred_request(autojump_clock):
    replies = []

    def defer(actor):
        reply = actor.context.later(Doer.do)
        actor.context.send_after(2, Doer.do(lambda _: reply.set("late")))

    class Asker(Actor[Call["Asker"]]):
        @method
        async def ask(self, ref: object) -> None:
            replies.append(await ref.ask(Doer.do(defer)))

    async with open_system() as system:
        (await system.spawn(Asker)).tell(Asker.ask(await system.spawn(Doer)))
        await wait_all_tasks_blocked()
    assert replies == ["late"]
    assert system.report.is_healthy()


class FailsOnce(Doer):
    def __init__(self, key, calls):
        super().__init__()
        calls.append(key)
        if len(calls) == 1:
            raise Crash


@pytest.mark.actor_system(unread_failures=Crash)
async def test_a_failed_factory_of_a_key_is_restarted_for_the_same_request(autojump_clock):
    calls = []
    async with open_system() as system:
        keys = await system.per_key(FailsOnce, calls)
        assert await keys.ask("a", Doer.do(lambda actor: actor.context.ref.generation)) == 2
        assert (calls, system.crashes) == (["a", "a"], 1)


async def test_a_failed_factory_of_a_child_fails_its_start(autojump_clock):
    calls = []
    async with open_system() as system:
        supervision = await system.supervise(one_for_one())
        with pytest.raises(StartFailed) as caught:
            await supervision.start(Child(FailsOnce, "a", calls, name="child"))
        assert isinstance(caught.value.__cause__, Crash)
        assert (calls, supervision.children()) == (["a"], ())


async def test_a_tell_for_a_new_key_does_not_run_the_factory(autojump_clock):
    calls = [None]
    async with open_system() as system:
        keys = await system.per_key(FailsOnce, calls)
        keys.tell("a", Doer.do(add))
        assert calls == [None]
        assert await keys.ask("a", Doer.do(add)) == 2


async def test_a_key_expires(autojump_clock):
    async with open_system() as system:
        keys = await system.per_key(Doer, idle_timeout=5)
        assert await keys.ask("a", Doer.do(add)) == 1
        await trio.sleep(6)
        assert keys.keys == ()
        assert await keys.ask("a", Doer.do(add)) == 1


@STARTS
@pytest.mark.parametrize("is_nested", [False, True])
async def test_the_cancellation_of_the_program_kills_them(autojump_clock, start, is_nested):
    with trio.move_on_after(1) as scope:
        async with (
            open_runtime(RuntimeConfig(signals=False)) as root,
            open_system(root if is_nested else None) as system,
        ):
            idle, parent = await start(system, Doer), await start(system, Doer)
            await parent.ask(Doer.do(lambda actor: actor.context.start_soon(trio.sleep_forever)))
            await trio.sleep_forever()
    assert scope.cancelled_caught
    assert trio.current_time() == 1
    assert [(await ref.wait_stopped()).kind for ref in (idle, parent)] == ["killed", "killed"]


@STARTS
async def test_a_cancellation_kills_them_while_the_block_is_shielded(autojump_clock, start):
    with trio.move_on_after(1):
        async with open_system() as system:
            ref = await start(system, Doer)
            with trio.CancelScope(shield=True), trio.fail_after(5):
                exit_ = await ref.wait_stopped()
    assert (exit_.kind, trio.current_time()) == ("killed", 1)


async def test_a_cancellation_does_not_replace_the_error_of_the_block(autojump_clock):
    async def fail_in_cleanup():
        async with open_system() as system:
            await system.spawn(Doer)
            try:
                await trio.sleep_forever()
            finally:
                raise Crash

    with pytest.raises(Crash), trio.move_on_after(1):
        await fail_in_cleanup()


@STARTS
async def test_the_task_keeps_the_trace_context_that_a_handler_has_attached(autojump_clock, start):
    async with open_system() as system:
        token = trace_context.attach(baggage.set_baggage("request", "1"))
        ref = await start(system, Doer)
        trace_context.detach(token)
        await ref.ask(Doer.do(lambda _: trace_context.attach(baggage.set_baggage("tenant", "a"))))
        assert await ref.ask(Doer.wait(lambda _: dict(baggage.get_all()))) == {"tenant": "a"}


def state_of(thing):
    """Return the attributes of a cell or of one of its parts, with only the classes of those that are its own."""
    names = [name for cls in type(thing).__mro__ for name in vars(cls).get("__slots__", ())]
    own = {"__weakref__", "body", "cell", "context_", "mailbox", "name", "ref_", "spawn_step", "target", "vars"}
    values = {name: getattr(thing, name, "unset") for name in names}
    return {name: type(value) if name in own else value for name, value in values.items() if name != "__weakref__"}


class NotInline(Doer):
    def __init__(self, inline):
        self.inline = inline


@pytest.mark.parametrize("is_child", [False, True])
@pytest.mark.parametrize("mailbox", [None, Mailbox(3, "drop_oldest")])
@pytest.mark.parametrize(("body", "argument"), [(Doer, "key"), (NotInline, False)])
async def test_both_forms_of_a_spawn_give_the_same_actor(autojump_clock, is_child, mailbox, body, argument):
    async with open_system() as system:
        spawner = await (await system.spawn(Doer)).ask(Doer.do(lambda actor: actor.context)) if is_child else system
        await spawner.spawn(body, True)
        assert weakref.ref(body) in system._core.dormant_.plain_classes
        short = await spawner.spawn(body, argument, mailbox=mailbox)
        long = await spawner.spawn(body, argument, mailbox=mailbox, inline=True)
        await wait_all_tasks_blocked()
        short_cell, long_cell = short._mailbox.cell, long._mailbox.cell
        if body is NotInline:  # Each has its own task.
            assert short_cell.task is short_cell.mailbox.waiter is not None
            assert short_cell.mailbox.inline is long_cell.mailbox.inline
        else:
            assert state_of(short_cell) == state_of(long_cell)
            assert state_of(short_cell.mailbox) == state_of(long_cell.mailbox)
            assert state_of(short_cell.body) == state_of(long_cell.body)
        stem, _, number = short.name.partition("-")
        assert long.name == f"{stem}-{int(number) + 1}"
        assert system.find(short.path, body) is short is await short.ask(Doer.do(lambda actor: actor.context.ref))


async def test_a_later_actor_of_a_class_gets_the_checks_of_the_first(autojump_clock):
    class Fussy(Doer):
        def __init__(self, step=lambda actor: None):
            step(self)

    async with open_system() as system:
        await system.spawn(Fussy, name="first")
        with pytest.raises(StartFailed, match="Crash"):
            await system.spawn(Fussy, crash)
        with pytest.raises(StartFailed, match="its own attribute do"):
            await system.spawn(Fussy, lambda actor: setattr(actor, "do", print))
        with pytest.raises(NameTaken):
            await system.spawn(Fussy, name="first")
        with pytest.raises(InvalidSetting, match="must be a Mailbox"):
            await system.spawn(Fussy, mailbox=10)
        with trio.CancelScope() as scope:
            scope.cancel()
            await system.spawn(Fussy)
        assert [actor.path for actor in system.dump().actors] == ["/first"]
    with pytest.raises(SystemStopped):
        await system.spawn(Fussy)


async def test_a_class_is_freed_after_its_last_actor(autojump_clock):
    async def use_a_class(system):
        class Temporary(Doer):
            pass

        for _ in range(2):
            await (await system.spawn(Temporary)).stop()
        return weakref.ref(Temporary)

    async with open_system() as system:
        weak = await use_a_class(system)
        gc.collect()
        assert weak() is None


async def test_an_actor_that_changes_its_class_gets_the_hooks_of_that_class(autojump_clock):
    class Started(Doer):
        async def started(self):
            await trio.sleep(1)
            self.total = 10

    class Changing(Doer):
        def __init__(self, is_changed):
            super().__init__()
            if is_changed:
                self.__class__ = Started

    async with open_system() as system:
        refs = [await system.spawn(Changing, is_changed) for is_changed in (False, True, False)]
        assert trio.current_time() == 1
        assert [await ref.ask(Doer.do(add)) for ref in refs] == [1, 11, 1]


async def read_all(inbox, *_):
    async for _ in inbox:
        pass


async def press_ctrl_c_in_a_start(kind, body, position):
    """Send SIGINT at the call with this number. Return False if the start has suspended or ended before that."""
    calls, events = itertools.count(), []

    def profile(frame, event, _):
        if frame.f_code is trio.lowlevel.wait_task_rescheduled.__code__ or frame.f_code.co_name == "checkpoint":
            sys.setprofile(None)
        elif event == "call" and next(calls) == position:
            sys.setprofile(None)
            events.append("sent")
            signal.raise_signal(signal.SIGINT)

    try:
        async with open_system() as system:
            supervision, keys = await system.supervise(one_for_one()), await system.per_key(body)
            if kind == "second spawn":
                await system.spawn(body)
            system._core.slice.left, system._core.slice.end = 10, float("inf")  # The start must not yield first.
            sys.setprofile(profile)
            try:
                if kind.endswith("spawn"):
                    await system.spawn(body)
                elif kind == "child":
                    await supervision.start(Child(body))
                elif body is Doer:
                    await keys.ask("a", Doer.do(add))
                else:
                    keys.tell("a", None)
            finally:
                sys.setprofile(None)
            await trio.sleep(1)
    except* KeyboardInterrupt:
        events.append("raised")
    except* ActorError:  # The factory was interrupted, so the start has failed too.
        pass
    assert events in ([], ["sent", "raised"])
    return bool(events)


# Ctrl-C can come between the call of any async function and its `await`.
@pytest.mark.filterwarnings("ignore:coroutine 'read_all' was never awaited")
@pytest.mark.parametrize("body", [Doer, read_all])
@pytest.mark.parametrize("kind", ["spawn", "second spawn", "child", "key"])
def test_ctrl_c_anywhere_in_a_start_ends_the_system(kind, body):
    position = 0
    gc.disable()  # Python ignores a `KeyboardInterrupt` in a callback of the collector.
    try:
        while trio.run(press_ctrl_c_in_a_start, kind, body, position, clock=MockClock(autojump_threshold=0)):
            position += 1
    finally:
        gc.enable()
        gc.collect()
    assert position > 20


async def press_ctrl_c_in_a_termination(position):
    """Send SIGINT at the call with this number after an actor with a child has returned. Return whether it came."""
    calls, events = itertools.count(), []

    def profile(frame, event, _):
        # Python also reports a call when it resumes an `await`, but handles no signal there.
        if event == "call" and frame.f_lineno == frame.f_code.co_firstlineno and next(calls) == position:
            sys.setprofile(None)
            events.append("sent")
            signal.raise_signal(signal.SIGINT)

    async def parent(inbox):
        await inbox.context.spawn(read_all)
        async for _ in inbox:
            pass
        sys.setprofile(profile)

    try:
        async with open_system() as system:
            try:
                await (await system.spawn(parent)).stop()
            finally:
                sys.setprofile(None)
            await trio.sleep(1)
    except* KeyboardInterrupt:
        events.append("raised")
    assert events in ([], ["sent", "raised"])
    return bool(events)


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_ctrl_c_anywhere_in_a_termination_ends_the_system():
    position = 0
    gc.disable()
    try:
        while trio.run(press_ctrl_c_in_a_termination, position, clock=MockClock(autojump_threshold=0)):
            position += 1
    finally:
        gc.enable()
        gc.collect()
    assert position > 50


STEPS = {
    "add": add,
    "crash": crash,
    "stash": lambda actor: actor.context.stash() if add(actor) == 1 else actor.context.unstash_all(),
    "become": lambda actor: actor.context.become(Doer()),
    "timer": lambda actor: bool(actor.context.send_after(1.5, Doer.do(add))),
    "task": lambda actor: bool(actor.context.start_soon(trio.sleep_forever)),
    "stop itself": lambda actor: actor.context.stop(),
    "drain itself": lambda actor: actor.context.drain(),
}
ACTIONS = st.tuples(
    st.integers(0, 4),
    st.sampled_from(["ask", "ask", "ask", "tell", "async", "stop", "drain", "kill"]),
    st.sampled_from(sorted(STEPS)),
)


async def outcomes(actions, end, inline):
    """Apply the actions to a spawned actor, two siblings and two keys, and return all that a program can see."""
    seen = []
    async with open_system(inline=inline, seed=0) as system:
        supervision = await system.supervise(one_for_all(100), Child(Doer), Child(Doer, restart="transient"))
        refs, keys = [await system.spawn(Doer), *supervision.children()], await system.per_key(Doer)
        for index, action, step in actions:
            if index == 0 and step == "crash":  # That would end the system.
                continue
            message = (Doer.wait if action == "async" else Doer.do)(STEPS[step])
            target, key = (refs[index], ()) if index < len(refs) else (keys, (index,))
            try:
                if action == "tell":
                    target.tell(*key, message)
                elif action in ("ask", "async"):
                    seen.append(await target.ask(*key, message, timeout=0.25))
                elif hasattr(target, action):  # A key has no `kill`.
                    seen.append(await getattr(target, action)(*key))
            except (ActorError, trio.TooSlowError) as error:
                seen.append(type(error))
            await trio.sleep(1)
            seen.append([(each.path, each.state, each.generation, each.queued) for each in system.dump().actors])
        getattr(system, end)()
    return seen, system.report.totals(), system.report.is_healthy(), system.crashes, system.dead_letters.by_reason


@pytest.mark.actor_system(unread_failures=Crash)
@settings(max_examples=scaled(60, 600))
@given(st.lists(ACTIONS, max_size=8), st.sampled_from(["drain", "stop", "kill"]))
def test_a_random_program_has_the_same_outcomes_as_with_tasks(actions, end):
    dormant, with_tasks = (
        trio.run(outcomes, actions, end, inline, clock=MockClock(autojump_threshold=0)) for inline in (True, False)
    )
    assert dormant == with_tasks


class Plain(Actor[Call["Plain"]]):
    def __init__(self, key=None):
        pass

    @method
    def get(self) -> None:
        pass


async def spawn_and_ask(system, _keys, _supervision, _number):
    await (await system.spawn(Plain)).ask(Plain.get())


async def spawn_and_stop(system, _keys, _supervision, _number):
    await (await system.spawn(Plain)).stop()


async def spawn_ask_and_drain(system, _keys, _supervision, _number):
    plain = await system.spawn(Plain)
    await plain.ask(Plain.get())
    await plain.drain()


async def ask_new_key(_system, keys, _supervision, number):
    await keys.ask(number, Plain.get())


async def start_child(_system, _keys, supervision, _number):
    await supervision.start(Child(Plain))


async def start_child_and_ask(_system, _keys, supervision, _number):
    await (await supervision.start(Child(Plain))).ask(Plain.get())


@pytest.mark.parametrize("limit", [1, 8])
@pytest.mark.parametrize(
    ("use", "checkpoints"),
    [
        (spawn_and_ask, 1),
        (spawn_and_stop, 1),
        (spawn_ask_and_drain, 3),
        (ask_new_key, 2),
        (start_child, 1),
        (start_child_and_ask, 2),
    ],
)
async def test_a_loop_over_new_actors_does_not_outrun_a_receiver(use, checkpoints, limit):
    """Each receiver is as slow as one could be if the new actors had tasks."""

    async def receive(inbox):
        async for number in inbox:
            for _ in range(checkpoints):
                await trio.lowlevel.checkpoint()
            seen.append(number)

    seen = []
    async with open_system() as system:
        receiver = await system.spawn(receive, mailbox=Mailbox(limit))
        keys, supervision = await system.per_key(Plain), await system.supervise(one_for_one())
        for number in range(200):
            receiver.tell(number)
            await use(system, keys, supervision, number)
    assert seen == list(range(200))


@pytest.mark.parametrize("is_child", [False, True])
async def test_a_loop_of_spawns_lets_a_receiver_keep_up_on_any_machine(is_child, monkeypatch):
    monkeypatch.setattr("actors._model.core._loop.MAX_SECONDS", 100)  # No slice ends by the clock.
    async with open_system() as system:
        spawner = await (await system.spawn(Doer)).ask(Doer.do(lambda actor: actor.context)) if is_child else system
        receiver = await system.spawn(Doer, mailbox=Mailbox(16))
        for _ in range(100):
            for _ in range(4):  # Two rounds, which suffice for a message.
                await spawner.spawn(Doer)
            receiver.tell(Doer.wait(add))
        assert await receiver.ask(Doer.wait(add)) == 101


async def test_a_loop_of_spawns_is_paced_from_the_first_tell_until_the_receiver_is_idle(monkeypatch):
    monkeypatch.setattr("actors._model.core._loop.MAX_SECONDS", 100)
    async with open_system() as system:
        receiver = await system.spawn(Recorder, log := [], mailbox=Mailbox(2))
        await wait_all_tasks_blocked()
        for number in range(50):
            for _ in range(3):
                await system.spawn(Doer)
            receiver.tell(number)
        await system.wait_idle()
        assert log == list(range(50))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(count_rounds, rounds := [])
            for _ in range(200):
                await system.spawn(Doer)
            nursery.cancel_scope.cancel()
        assert 0 < len(rounds) < 10


def test_the_first_ask_of_an_old_actor_does_not_wait_for_the_backlog_of_another():
    clock = MockClock()

    async def receive(inbox):
        async for _ in inbox:
            clock.jump(1)
            await trio.lowlevel.checkpoint()

    async def main():
        async with open_system() as system:
            plain, receiver = await system.spawn(Plain), await system.spawn(receive)
            await wait_all_tasks_blocked()
            for number in range(10):
                receiver.tell(number)
            began = trio.current_time()
            await plain.ask(Plain.get())
            return trio.current_time() - began

    assert max(trio.run(main, clock=clock) for _ in range(20)) <= 1


async def start_backlog(system, on_message=lambda: None):
    """Return an actor that will need many rounds for its messages."""

    async def receive(inbox):
        async for _ in inbox:
            on_message()
            await trio.lowlevel.checkpoint()

    receiver = await system.spawn(receive)
    await wait_all_tasks_blocked()
    for number in range(10):
        receiver.tell(number)
    return receiver


@pytest.mark.parametrize(("asks_new", "timeout"), [(True, 1.5), (False, 0.5)])
def test_an_ask_after_a_spawn_does_not_time_out_for_the_backlog_of_another_actor(asks_new, timeout, monkeypatch):
    clock = MockClock()
    monkeypatch.setattr("actors._model.core._loop.MAX_SECONDS", 60)  # The end of a slice would add a round.

    async def main():
        async with open_system() as system:
            old = await system.spawn(Plain)
            await start_backlog(system, lambda: clock.jump(1))
            new = await system.spawn(Plain)
            with trio.fail_after(timeout):
                return await (new if asks_new else old).ask(Plain.get(), timeout=timeout)

    assert len({trio.run(main, clock=clock) for _ in range(20)}) == 1


class Missing(Actor[Call["Missing"]]):
    def __init__(self, key=None):
        self.key = key

    @method(raises=LookupError)
    def get(self, asked: list) -> None:
        asked.append(self.key)
        raise LookupError


async def test_a_loop_of_failing_asks_to_a_new_actor_lets_a_backlog_shrink():
    async with open_system() as system:
        receiver, missing = await start_backlog(system), await system.spawn(Missing)
        for _ in range(2000):
            with pytest.raises(LookupError):
                await missing.ask(Missing.get([]))
        assert receiver.depth == 0


def test_a_first_ask_beside_a_backlog_is_skipped_if_its_deadline_has_passed():
    clock, asked = MockClock(), []

    async def main():
        async with open_system() as system:
            await start_backlog(system)
            with trio.move_on_after(1) as scope:
                missing = await system.spawn(Missing)
                clock.jump(2)
                await missing.ask(Missing.get(asked))
            return scope.cancelled_caught

    assert (trio.run(main, clock=clock), asked) == (True, [])


async def test_the_first_ask_of_a_key_beside_a_backlog_is_accepted_before_its_caller_suspends():
    async def drain():
        system.drain()

    async with open_system() as system, trio.open_nursery() as nursery:
        keys = await system.per_key(Missing)
        await start_backlog(system)
        nursery.start_soon(drain)
        with pytest.raises(LookupError):
            await keys.ask("key", Missing.get([]))


@pytest.mark.parametrize(("is_key", "checkpoints"), [(False, 0), (False, 1), (True, 0), (True, 2)])
async def test_the_handlers_of_new_actors_do_not_overflow_a_mailbox_for_one(is_key, checkpoints):
    seen = []

    class Reporter(Actor[Call["Reporter"]]):
        def __init__(self, key):
            self.key = key

        @method
        def report(self) -> None:
            receiver.tell(self.key)

    async def receive(inbox):
        async for message in inbox:
            seen.append(message)
            for _ in range(checkpoints):
                await trio.lowlevel.checkpoint()

    async with open_system() as system:
        receiver, keys = await system.spawn(receive, mailbox=Mailbox(1)), await system.per_key(Reporter)
        for key in range(100):
            if is_key:
                await keys.ask(key, Reporter.report())
            else:
                await (await system.spawn(Reporter, key)).ask(Reporter.report())
    assert seen == list(range(100))


@pytest.mark.parametrize("is_async", [False, True])
async def test_two_tells_for_each_new_actor_fit_a_mailbox_for_two(is_async):
    seen = []

    class Reporter(Actor[Call["Reporter"]]):
        @method
        def report(self) -> None:
            receiver.tell("handler")

        @method
        async def report_async(self) -> None:
            receiver.tell("handler")

    async def receive(inbox):
        async for message in inbox:
            seen.append(message)
            await trio.lowlevel.checkpoint()

    async with open_system() as system:
        receiver = await system.spawn(receive, mailbox=Mailbox(2))
        receiver.tell("first")
        await wait_all_tasks_blocked()
        for _ in range(100):
            reporter = await system.spawn(Reporter)
            receiver.tell("caller")
            await reporter.ask(Reporter.report_async() if is_async else Reporter.report())
            await reporter.drain()
    assert seen == ["first", *["caller", "handler"] * 100]


@pytest.mark.parametrize("teller", ["receiver", "loop"])
async def test_a_backlog_still_paces_a_loop_after_a_message_to_another_actor(teller):
    depths = []

    async def count(inbox):
        async for _ in inbox:
            pass

    async def receive(inbox):
        async for _ in inbox:
            await trio.lowlevel.checkpoint()
            if teller == "receiver":
                counter.tell(1)

    async with open_system() as system:
        counter, receiver = await system.spawn(count), await system.spawn(receive)
        for _ in range(10):
            for number in range(100):
                receiver.tell(number)
            if teller == "loop":
                counter.tell(1)
            for _ in range(100):
                await (await system.spawn(Plain)).ask(Plain.get())
            depths.append(receiver.depth)
    assert depths == [0] * 10
