"""Every exception is logged, counted and attributed, and a healthy report means that accepted work was done."""

import pytest
import trio

from actors import ActorCrashed, Backoff, Child, Exit, StartFailed, one_for_all, one_for_one, rest_for_one

from ._systems import Ask, Break, Crash, Do, Doer, DoNow, Note, Recorder, supervised
from ._trees import Member, calls, crash, raises, settled, sleeps, small_system, virtual

pytestmark = pytest.mark.actor_system(unread_failures=Crash)


def logged(caplog):
    """Return the actors to which a `Crash` was attributed."""
    return [record.actor for record in caplog.records if record.exc_info and isinstance(record.exc_info[1], Crash)]


def unhealthy(system):
    return [node.name for node in system.report.walk() if not node.outcomes.is_healthy()]


async def fail(*_):
    raise Crash


async def fail_with_slow_cleanup(*_):
    try:
        raise Crash
    finally:
        await trio.sleep(100)  # noqa: ASYNC102


@pytest.mark.parametrize("start", ["start_soon", "start_service"])
async def test_background_task_crash_is_logged_and_counted(actor_system, caplog, start):
    ref = await supervised(actor_system, Doer)
    ref.tell(calls(lambda actor: getattr(actor.context, start)(fail)))
    await settled()
    assert (logged(caplog), actor_system.crashes, ref.generation) == ([ref.path], 1, 2)


@pytest.mark.parametrize("where", ["timeout", "kill", "task", "hook"])
async def test_exception_replaced_by_cancellation_is_logged(actor_system, caplog, where):
    class SlowHook(Doer):
        stopping = fail_with_slow_cleanup

    ref = await actor_system.spawn(SlowHook if where == "hook" else Doer)
    if where == "timeout":
        with trio.move_on_after(1):
            await ref.ask(Do(fail_with_slow_cleanup))
    elif where == "kill":
        ref.tell(Do(fail_with_slow_cleanup))
    elif where == "task":
        ref.tell(calls(lambda actor: actor.context.start_soon(fail_with_slow_cleanup)))
    await settled()
    await ref.kill()
    assert (logged(caplog), actor_system.interrupted_errors) == ([ref.path], 1)


async def test_exception_of_the_cancelling_task_is_not_attributed_to_the_actor(actor_system):
    ref = await actor_system.spawn(Doer)
    ref.tell(sleeps(100))
    await settled()
    try:
        raise Crash
    except Crash:
        await ref.kill()
    assert actor_system.interrupted_errors == 0


async def test_cancelled_lock_wait_is_not_an_error(actor_system):
    ref = await actor_system.spawn(Doer)
    with trio.move_on_after(1):
        await ref.ask(Do(lambda _: trio.Semaphore(0).acquire()))
    await settled()
    assert actor_system.interrupted_errors == 0


@virtual
async def test_inline_crash_during_kill_is_logged(caplog):
    def kill_and_fail(actor):
        actor.context.system.kill()
        raise Crash

    async with small_system() as system:
        ref = await supervised(system, Member, [])
        await settled()
        with pytest.raises(ActorCrashed):
            await ref.ask(DoNow(kill_and_fail))
    assert (logged(caplog), unhealthy(system)) == ([ref.path], ["child"])


async def test_failed_start_is_logged_if_spawn_was_cancelled(actor_system, caplog):
    async def body(inbox):
        try:
            await trio.sleep_forever()
        finally:
            raise Crash

    with trio.move_on_after(1):
        await actor_system.spawn(body, name="slow")
    assert logged(caplog) == ["/slow"]
    with pytest.raises(StartFailed):
        await actor_system.spawn(lambda: 1 / 0)
    assert actor_system.crashes == 2


@pytest.mark.parametrize("how", ["reply", "fail", "later", "later_fail"])
async def test_late_replies_are_counted(actor_system, how):
    async def slow(inbox):
        async for msg in inbox:
            await trio.sleep(2)
            match how:
                case "reply":
                    inbox.reply(msg, 1)
                case "fail":
                    inbox.fail(msg, Crash())
                case "later":
                    inbox.later(msg).set(1)
                case _:
                    inbox.later(msg).fail(Crash())

    ref = await actor_system.spawn(slow)
    with trio.move_on_after(1):
        await ref.ask(Ask(1))
    ref.tell(Ask(2))  # has no caller, so its reply is not late
    await ref.drain()
    assert actor_system.late_replies == 1


@pytest.mark.parametrize("strategy", [one_for_one, one_for_all, rest_for_one])
@pytest.mark.parametrize("scope", ["system", "supervisor", "actor"])
@virtual
async def test_drain_waits_out_a_backoff_that_fits(strategy, scope):
    log = []
    async with small_system() as system:
        children = [Child(Recorder, log) for _ in range(3)]
        supervision = await system.supervise(strategy(backoff=Backoff(7, jitter=0)), *children)
        refs = supervision.children()
        refs[1].tell(Break(0))
        await settled()
        for n, ref in enumerate(refs, 1):
            ref.tell(Note(n))
        if scope != "system":
            assert await (refs[1] if scope == "actor" else supervision.ref).drain() == Exit("drained")
    assert (sorted(log), trio.current_time(), unhealthy(system)) == ([0, 1, 2, 3], 7, [])


@virtual
async def test_backoff_beyond_the_deadline_is_reported():
    async with small_system() as system:
        ref = await supervised(system, Doer, backoff=Backoff(20, jitter=0))
        await crash(ref)
        ref.tell(sleeps(0))
    assert (trio.current_time(), unhealthy(system)) == (0, ["child"])
    assert (await ref.wait_stopped()).failed


@virtual
async def test_failed_start_during_drain_backs_off():
    log = []

    def connect():
        if log and trio.current_time() < 3:
            raise Crash
        return Recorder(log)

    async with small_system() as system:
        ref = await supervised(system, connect, max_restarts=4, backoff=Backoff(1, jitter=0))
        ref.tell(Break(0))
        ref.tell(Note(1))
    assert (log, unhealthy(system)) == ([0, 1], [])


@virtual
async def test_child_restarts_to_serve_a_draining_sibling():
    log = []

    async def use_store(_):
        await trio.sleep(1)
        store.tell(Break(0))
        await store.ask(Ask(1))

    async with small_system() as system:
        store, user = (await system.supervise(one_for_one(), Child(Recorder, log), Child(Doer))).children()
        user.tell(Do(use_store))
    assert (log, trio.current_time(), unhealthy(system)) == ([0, 1], 1, [])


async def test_resume_during_drain_continues_with_the_next_message(actor_system):
    log = []
    ref = await supervised(actor_system, Recorder, log, on={Crash: "resume"})
    ref.tell(Break(0))
    ref.tell(Note(1))
    assert (await ref.drain(), log, ref.generation) == (Exit("drained"), [0, 1], 1)


@pytest.mark.parametrize("restart", ["permanent", "temporary"])
@virtual
async def test_failure_after_the_inbox_ended_is_final(restart):
    async def writer(inbox):
        if [row async for row in inbox]:
            raise Crash

    async with small_system() as system:
        ref = await supervised(system, writer, restart=restart)
        ref.tell("row")
    assert (ref.generation, unhealthy(system)) == (1, ["child"])


@pytest.mark.parametrize("how", ["stash", "return", "crash"])
@virtual
async def test_drain_that_leaves_messages_is_unhealthy(how):
    async def body(inbox):
        async for _ in inbox:
            if how == "return":
                return
            if how == "crash":
                raise Crash
            inbox.context.stash()

    async with small_system() as system:
        ref = await supervised(system, body, restart="temporary")
        ref.tell(1)
        ref.tell(2)
        assert (await ref.drain()).kind == ("failed" if how == "crash" else "stopped")
    assert unhealthy(system) == ["child"]


@virtual
async def test_child_killed_by_a_draining_supervisor_is_reported():
    async with small_system() as system:
        supervision = await system.supervise(one_for_one(), Child(Doer, name="slow"))
        supervision.children()[0].tell(sleeps(100))
        await supervision.ref.drain()
    assert unhealthy(system) == ["slow"]


@pytest.mark.parametrize("in_backoff", [False, True])
@virtual
async def test_report_names_child_whose_cleanup_failed(in_backoff):
    class Ledger(Doer):
        stopping = fail

    async with small_system() as system:
        ref = await supervised(system, Ledger, backoff=Backoff(5))
        ref.tell(raises() if in_backoff else sleeps(0))
        await settled()
    assert unhealthy(system) == ["child"]


@virtual
async def test_blocking_past_the_deadline_is_unhealthy():
    async with small_system() as system:
        ref = await system.spawn(Doer, name="blocked")
        ref.tell(sleeps(1))
        ref.tell(calls(lambda _: trio.lowlevel.current_clock().jump(60)))
    assert "blocked" in unhealthy(system)
