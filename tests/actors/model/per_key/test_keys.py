"""Restarts, stops, deadlocks, settings and shutdowns of the actors of a `PerKey`."""

import os
import signal
from contextvars import ContextVar

import pytest
import trio

import actors
from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    AskCycle,
    Backoff,
    Call,
    Child,
    InvalidSetting,
    Mailbox,
    MailboxFull,
    NotABody,
    Supervisor,
    WouldDeadlock,
    keep_restarting,
    method,
    one_for_all,
    one_for_one,
    open_system,
)
from actors.node import ProcessDied, in_process

from ._keys import Ledger, Unreachable, Writer


async def test_a_slow_start_delays_only_its_key(system):
    keys = await system.per_key(lambda key: Writer(key, Ledger(start=key)))
    keys.tell(60, Writer.add(0, 0))
    await keys.ask(1, Writer.add(0, 0))
    assert (trio.current_time(), keys.keys, 60 in keys, "60" in keys) == (1, (60, 1), True, False)
    await system.wait_idle()


async def test_an_ask_at_the_expiry_waits_for_the_hook_of_the_last_actor(system):
    ledger = Ledger(stop=2)
    keys = await system.per_key(Writer, ledger, idle_timeout=1)
    await keys.ask("a", Writer.add(0, 0))
    await trio.sleep(1.5)
    await keys.ask("a", Writer.add(0, 1))
    assert (trio.current_time(), ledger.starts, ledger.overlaps) == (3, 2, 0)


@pytest.mark.parametrize(("work", "is_kept"), [("handler", True), ("service", True), ("task", False), ("timer", False)])
async def test_only_unfinished_work_keeps_an_actor(system, work, is_kept):
    async def begin(actor):
        if work == "handler":
            await trio.sleep(100)
        elif work == "timer":
            actor.context.send_every(0.3, Writer.add(0, 0))
        else:
            (actor.context.start_service if work == "service" else actor.context.start_soon)(trio.sleep, 100)

    keys = await system.per_key(Writer, Ledger(), idle_timeout=1)
    keys.tell("a", Writer.run(begin))
    await trio.sleep(99)
    assert ("a" in keys) == is_kept
    await trio.sleep(4)
    assert "a" not in keys


async def test_a_key_beyond_the_limit_is_refused_until_another_has_ended(system):
    keys = await system.per_key(Writer, Ledger(), max_keys=1, idle_timeout=1)
    await keys.ask("a", Writer.add(0, 0))
    with pytest.raises(MailboxFull, match="max_keys=1") as caught:
        keys.tell("secret", Writer.add(0, 0))
    assert "secret" not in f"{caught.value} {caught.value!r} {keys!r}"
    await trio.sleep(2)
    await keys.ask("secret", Writer.add(0, 0))


async def test_hook_that_waits_for_a_sender_of_the_next_actor_is_no_deadlock(system):
    class Reporter(Writer):
        async def stopping(self, reason):
            if self.ledger.starts == 1:
                await manager.ask(Writer.run(ask_key))

    async def ask_key(_):
        with pytest.raises(AskCycle):
            await keys.ask("a", Writer.add(0, 0))

    manager = await system.spawn(Writer, "manager", Ledger())
    keys = await system.per_key(Reporter, Ledger())
    keys.start_soon("a")
    await keys.drain("a")
    assert trio.current_time() < 1


async def test_wait_for_all_keys_to_stop_detects_a_deadlock(system):
    async def ask_manager(_):
        await manager.ask(Writer.add(0, 0))

    async def drain_keys(_):
        keys.tell("a", Writer.run(ask_manager))
        await trio.sleep(1)
        with pytest.raises(WouldDeadlock):
            await keys.ref.drain()

    manager = await system.spawn(Writer, "manager", Ledger())
    keys = await system.per_key(Writer, Ledger())
    await manager.ask(Writer.run(drain_keys))


async def test_timeout_covers_the_wait_for_both_actors(system):
    keys = await system.per_key(Writer, Ledger(start=10), mailbox=Mailbox(1))
    keys.tell("a", Writer.add(0, 0))
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(after, 3, keys.drain, "a")
        with pytest.raises(trio.TooSlowError):
            await keys.ask("a", Writer.add(0, 1), timeout=5)
        assert trio.current_time() - began == 5
    await system.wait_idle()


async def after(seconds, function, *args):
    await trio.sleep(seconds)
    await function(*args)


async def test_resume_keeps_the_instance(system):
    async def fail(_):
        raise ValueError

    ledger = Ledger()
    keys = await system.per_key(Writer, ledger, strategy=one_for_one(0, on={ValueError: "resume"}))
    for _ in range(3):
        with pytest.raises(ActorCrashed):
            await keys.ask("a", Writer.run(fail))
    assert ledger.starts == 1


async def test_actor_does_not_inherit_the_context_of_its_first_sender(system):
    async def read(_):
        return request.get()

    request = ContextVar("request", default="none")
    keys = await system.per_key(Writer, Ledger())
    request.set("first")
    assert await keys.ask("a", Writer.run(read)) == "none"


async def test_stopped_keys_refuse_messages(system):
    keys = await system.per_key(Writer, Ledger())
    await keys.ask("a", Writer.add(0, 0))
    await keys.ref.stop()
    for key in "ab":
        keys.tell(key, Writer.add(0, 1))
        for call in (keys.ask, keys.send):
            with pytest.raises(ActorStopped):
                await call(key, Writer.add(0, 1))
        with pytest.raises(ActorStopped):
            keys.start_soon(key)
    assert (system.dead_letters.count, keys.keys) == (2, ())


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("has_messages", [False, True])
async def test_key_that_cannot_start_is_unhealthy_only_if_it_loses_messages(autojump_clock, has_messages):
    async def broken(inbox, key):
        await trio.sleep(1)
        raise OSError

    async with open_system() as system:
        keys = await system.per_key(broken, strategy=one_for_one(3, within=60, backoff=Backoff(1)))
        keys.tell("a", 1) if has_messages else keys.start_soon("a")
        await trio.sleep(0.5)
    assert system.report.is_healthy() is not has_messages


async def test_hook_that_sends_to_a_stopped_key_starts_it_again(autojump_clock):
    class Leaver(Writer):
        async def stopping(self, reason):
            if self.key == "a":
                await keys.send("b", Writer.add(0, 0))
            await trio.sleep(1)

    async with open_system() as system:
        keys = await system.per_key(Leaver, Ledger())
        for key in "ab":
            await keys.ask(key, Writer.add(0, 0))
    assert (system.report.is_healthy(), system.report.annotations) == (True, ())
    assert trio.current_time() == 2  # The second actor of "b" has waited for the hook of the first.


@pytest.mark.actor_system(unread_failures=OSError)
async def test_supervisor_for_each_key_escalates_only_to_its_key(system):
    async def fail_once(inbox, key):
        starts.append(key)
        inbox.ready()
        await trio.sleep(1)
        if starts.count(key) == 1:
            raise OSError
        async for _ in inbox:
            pass

    starts = []
    keys = await system.per_key(lambda key: Supervisor(one_for_one(on={OSError: "escalate"}), Child(fail_once, key)))
    keys.start_soon("a")
    await system.wait_idle()
    assert (starts, keys.keys) == (["a", "a"], ("a",))


@pytest.mark.parametrize(
    "options",
    [
        {"idle_timeout": 0},
        {"idle_timeout": float("nan")},
        {"max_keys": 0},
        {"strategy": one_for_all()},
        {"strategy": one_for_one(on={OSError: "escalate"})},
    ],
)
async def test_invalid_setting_is_refused(system, options):
    with pytest.raises(InvalidSetting):
        await system.per_key(Writer, Ledger(), **options)


async def test_instance_is_refused(system):
    with pytest.raises(NotABody):
        await system.per_key(Writer("a", Ledger()))


async def test_body_that_cannot_take_the_key_is_refused(system):
    async def without_key(inbox):
        pass

    for body in (Writer, without_key):
        with pytest.raises(InvalidSetting, match="key"):
            await system.per_key(body)


async def test_names_do_not_show_the_key(system):
    keys = await system.per_key(Writer, Ledger(), name="sessions")
    assert keys.start_soon("secret").path == "/sessions/Writer-1"


@pytest.mark.actor_system(unread_failures=OSError)
async def test_poller_outlasts_an_outage_by_default(system):
    keys = await system.per_key(Unreachable, Ledger())
    ref = keys.start_soon("a")
    await system.wait_idle()
    assert ref.alive
    assert 600 <= trio.current_time() <= 605


@pytest.mark.actor_system(unread_failures=OSError)
async def test_drain_ends_a_poller_that_cannot_start(autojump_clock):
    async with open_system() as system:
        keys = await system.per_key(Unreachable, Ledger())
        keys.start_soon("a")
        keys.tell("a", Writer.add(0, 0))
        await trio.sleep(100)
    assert trio.current_time() <= 105
    assert "lost 1 unprocessed message" in str(system.report)


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize(("action", "is_healthy"), [("tell", False), ("start_soon", False), ("ask", True)])
async def test_restart_limit_is_unhealthy_unless_the_sender_gets_the_error(autojump_clock, action, is_healthy):
    async with open_system() as system:
        keys = await system.per_key(Unreachable, Ledger(), strategy=one_for_one(1))
        if action == "ask":
            with pytest.raises(ActorStopped):
                await keys.ask("a", Writer.add(0, 0))
        elif action == "tell":
            keys.tell("a", Writer.add(0, 0))
        else:
            keys.start_soon("a")
        await system.wait_idle()
    assert system.report.is_healthy() is is_healthy


async def test_child_of_a_draining_actor_that_asks_its_key_is_no_deadlock(system):
    async def ask_key(_):
        await trio.sleep(1)
        with pytest.raises(AskCycle):
            await keys.ask("a", Writer.add(0, 0))

    async def delegate(actor):
        (await actor.context.spawn(Writer, "child", Ledger())).tell(Writer.run(ask_key))

    keys = await system.per_key(Writer, Ledger())
    await keys.ask("a", Writer.run(delegate))
    with trio.fail_after(2):
        await keys.drain("a")


async def test_stop_also_discards_the_backlog_of_the_draining_actor(system):
    async def take_a_second(_):
        await trio.sleep(1)

    keys = await system.per_key(Writer, Ledger())
    for _ in range(20):
        keys.tell("a", Writer.run(take_a_second))
    with trio.move_on_after(1.5):
        await keys.drain("a")
    keys.start_soon("a")
    await keys.stop("a")
    assert (trio.current_time(), keys.keys) == (2, ())


@pytest.mark.actor_system(unread_failures=OSError)
async def test_keep_restarting_keeps_a_keys_messages_through_an_outage(system):
    ledger = Ledger()
    keys = await system.per_key(Unreachable, ledger, strategy=keep_restarting(), idle_timeout=60)
    keys.tell("a", Writer.add(0, 0))
    await system.wait_idle()
    assert ledger.seen == [("a", 0, 0)]


@pytest.mark.actor_system(unread_failures=OSError)
async def test_keep_restarting_does_not_spin_in_a_shutdown(autojump_clock):
    async with open_system() as system:
        keys = await system.per_key(Unreachable, Ledger(), strategy=keep_restarting())
        keys.tell("a", Writer.add(0, 0))
    assert system.crashes < 100
    assert "lost 1 unprocessed message" in str(system.report)


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("queued", [0, 1])
async def test_directive_stop_is_unhealthy_only_if_it_loses_messages(autojump_clock, queued):
    async with open_system() as system:
        keys = await system.per_key(Unreachable, Ledger(), strategy=one_for_one(on={OSError: "stop"}))
        keys.start_soon("a")
        for _ in range(queued):
            keys.tell("a", Writer.add(0, 0))
        await system.wait_idle()
        assert keys.keys == ()
    assert system.report.is_healthy() == (not queued)


async def test_pollers_stop_together(autojump_clock):
    async with open_system() as system:
        keys = await system.per_key(Writer, Ledger(stop=2))
        for key in range(20):
            keys.start_soon(key)
        await system.wait_idle()
    assert trio.current_time() < 2.5
    assert system.report.is_healthy()


@pytest.mark.actor_system(unread_failures=ActorStopped)
@pytest.mark.parametrize(("seconds", "is_complete"), [(0.1, True), (1, False)])
async def test_results_that_a_needed_actor_refuses_are_a_loss(autojump_clock, seconds, is_complete):
    async def record(inbox):
        async for url in inbox:
            await trio.sleep(seconds)
            recorded.append(url)

    class Poller(Actor[Call["Poller"]]):
        def __init__(self, url):
            self.url = url

        async def started(self):
            self.context.send_every(60, Poller.poll(), first=0)

        @method
        async def poll(self):
            await recorder.send(self.url)

    recorded = []
    async with open_system() as system:
        recorder = await system.spawn(record, mailbox=Mailbox(1))
        pollers = await system.per_key(Poller, needs=[recorder])
        for url in range(50):
            pollers.start_soon(url)
        await trio.sleep(0.05)
    assert (len(recorded) == 50, system.report.is_healthy()) == (is_complete, is_complete)


async def broken(inbox, key):
    raise OSError


async def lose_at_the_restart_limit(spawner):
    keys = await spawner.per_key(broken, strategy=one_for_one(0))
    keys.tell("a", 1)
    await keys.start_soon("a").wait_stopped()


async def lose_in_a_drain(system):
    keys = await system.per_key(broken, strategy=one_for_one(0))
    keys.tell("a", 1)
    await keys.drain("a")


async def lose_in_a_hook(system):
    class Saver(Writer):
        async def stopping(self, reason):
            raise OSError

    keys = await system.per_key(Saver, Ledger(), idle_timeout=0.001)
    await keys.start_soon("a").wait_stopped()


async def lose_below_an_actor_that_stops(system):
    owner = await system.spawn(Writer, "owner", Ledger())
    await owner.ask(Writer.run(lambda actor: lose_at_the_restart_limit(actor.context)))
    await owner.stop()


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("is_signaled", [False, True])
@pytest.mark.parametrize(
    "lose", [lose_at_the_restart_limit, lose_in_a_drain, lose_in_a_hook, lose_below_an_actor_that_stops]
)
def test_a_signal_to_a_service_excuses_an_earlier_loss(lose, is_signaled, capsys):
    async def main(system):
        await lose(system)
        if is_signaled:
            signal.raise_signal(signal.SIGTERM)
            await system.wait_stopped()

    handler, status = signal.getsignal(signal.SIGTERM), 0
    try:
        actors.run(main, service=True)
    except SystemExit as error:
        status = error.code
    finally:
        signal.signal(signal.SIGTERM, handler)
    assert status == (0 if is_signaled else 1)
    assert ("-keys-1 lost 1 " in capsys.readouterr().err) != is_signaled


async def test_keys_of_an_actor_stop_with_it(system):
    async def create(actor):
        return await actor.context.per_key(Writer, ledger)

    ledger = Ledger()
    owner = await system.spawn(Writer, "owner", Ledger())
    keys = await owner.ask(Writer.run(create))
    keys.tell("a", Writer.add(0, 0))
    await owner.drain()
    assert (ledger.seen, keys.keys) == ([("a", 0, 0)], ())


async def test_a_drain_restarts_a_function_that_returns_with_messages_left(system):
    async def session(inbox, key):
        async for word in inbox:
            if word == "bye":
                return
            seen.append(word)

    seen = []
    keys = await system.per_key(session)
    for word in ("a", "bye", "b", "c"):
        keys.tell("key", word)
    await keys.drain("key")
    assert (seen, keys.keys) == (["a", "b", "c"], ())


async def test_a_stashed_ask_is_not_sent_to_the_next_actor(autojump_clock):
    class Postponer(Actor[Call["Postponer"]]):
        def __init__(self, key):
            starts.append(key)

        @method
        def fetch(self):
            self.context.stash()

    starts = []
    async with open_system() as system, trio.open_nursery() as nursery:
        keys = await system.per_key(Postponer)
        nursery.start_soon(after, 1, keys.drain, "a")
        with pytest.raises(ActorStopped):
            await keys.ask("a", Postponer.fetch(), timeout=60)
    assert starts == ["a"]


class Tenant(Actor[Call["Tenant"]]):
    def __init__(self, key: str, suffix: str) -> None:
        self.name = key + suffix

    @method
    def identify(self) -> tuple[str, int]:
        return self.name, os.getpid()

    @method
    def leave(self) -> None:
        self.context.drain()

    @method
    def die(self) -> None:
        os._exit(1)


@pytest.mark.actor_system(unread_failures=ProcessDied)
@pytest.mark.system
async def test_each_key_can_have_a_process_that_restarts_and_stops_by_itself():
    async with open_system() as system:
        keys = await system.per_key(in_process(Tenant), "!", idle_timeout=600)
        (name, first), (_, other) = [await keys.ask(key, Tenant.identify()) for key in "ab"]
        assert name == "a!"
        with pytest.raises(ActorCrashed):
            await keys.ask("a", Tenant.die())
        _, restarted = await keys.ask("a", Tenant.identify())
        await keys.drain("a")
        _, replaced = await keys.ask("a", Tenant.identify())
        assert len({os.getpid(), first, other, restarted, replaced}) == 5
        assert await keys.ask("b", Tenant.identify()) == ("b!", other)
    assert system.report.is_healthy()


@pytest.mark.system
async def test_messages_for_a_process_that_has_ended_itself_reach_the_next_one():
    async with open_system() as system:
        keys = await system.per_key(in_process(Tenant), "!")
        _, first = await keys.ask("a", Tenant.identify())
        await keys.ask("a", Tenant.leave())
        keys.tell("a", Tenant.identify())
        _, second = await keys.ask("a", Tenant.identify())
        assert second != first
        await keys.ask("a", Tenant.leave())
        await system.wait_idle()
        assert (keys.keys, system.dead_letters.count) == ((), 0)
    assert system.report.is_healthy()
