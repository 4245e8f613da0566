"""`ask(msg, timeout=...)` behaves like `trio.fail_after` around the call, on every kind of ref."""

import gc
import weakref
from datetime import timedelta
from math import inf, nan

import pytest
import trio
from hypothesis import given, strategies as st

from actors import Mailbox
from actors.testing import run_virtual
from tests.actors._systems import Ask, AskSlowly, Do, Doer, DoNow, Note, Recorder, busy
from tests.actors._trees import calls, settled, sleeps, small_system, virtual


async def seconds_until_timeout(ref, msg, limit):
    start = trio.current_time()
    with pytest.raises(trio.TooSlowError, match=f"to reply to {type(msg).__name__}"):
        await ref.ask(msg, timeout=limit)
    return trio.current_time() - start


@pytest.mark.parametrize("limit", [2, 2.0, timedelta(seconds=2)])
@virtual
async def test_timeout_cancels_the_running_handler(limit):
    log = []
    async with small_system() as system:
        ref = await system.spawn(Recorder, log)
        assert await ref.ask(AskSlowly(1, 1), timeout=limit) == 1
        assert await seconds_until_timeout(ref, AskSlowly(2, 3), limit) == 2
        assert await ref.ask(AskSlowly(3, 100), timeout=inf) == 3
    assert log == [1, -1, 2, 3, -3]


@pytest.mark.parametrize("queued", [0, 1], ids=["queued", "mailbox full"])
@virtual
async def test_timeout_covers_the_mailbox_and_the_wait_for_space(queued):
    log = []
    async with small_system() as system:
        ref = await system.spawn(Recorder, log, mailbox=Mailbox(1))
        release = await busy(ref)
        for _ in range(queued):
            ref.tell(Note(0))
        assert await seconds_until_timeout(ref, Ask(1), 2) == 2
        release.set()
    assert log == [0] * queued


@pytest.mark.parametrize("inline", [True, False])
@virtual
async def test_handler_sees_the_earlier_of_timeout_and_scope(inline):
    read = calls(lambda actor: actor.context.deadline)
    async with small_system(inline=inline) as system:
        ref = await system.spawn(Doer)
        await settled(1)
        with trio.fail_after(5):
            assert await ref.ask(read, timeout=2) == 3
            assert await ref.ask(read, timeout=9) == 6
        assert await ref.ask(read) == inf


@pytest.mark.parametrize("inline", [True, False])
@virtual
async def test_deferred_and_stashed_requests_time_out(inline):
    pending = []
    defer = DoNow(lambda actor: pending.append(actor.context.later(defer)))
    async with small_system(inline=inline) as system:
        ref = await system.spawn(Doer)
        await settled()
        assert await seconds_until_timeout(ref, defer, 2) == 2
        assert pending[0].abandoned
        pending[0].set(1)
        assert system.late_replies == 1
        assert await seconds_until_timeout(ref, calls(lambda actor: actor.context.stash()), 3) == 3


@pytest.mark.parametrize("limit", [1, 2])
@virtual
async def test_enclosing_scope_takes_precedence(limit):
    async with small_system() as system:
        ref = await system.spawn(Doer)
        with trio.move_on_after(1) as scope:
            await ref.ask(sleeps(9), timeout=limit)
        assert (scope.cancelled_caught, trio.current_time()) == (True, 1)
        await trio.sleep(5)
        assert trio.current_time() == 6  # the expired timeout did not wake this task


@virtual
async def test_handler_that_propagates_its_deadline_does_not_crash():
    async def with_scope(actor):
        with trio.fail_at(actor.context.deadline):
            await trio.sleep_forever()

    async def with_timeout(actor):
        await other.ask(sleeps(9), timeout=actor.context.deadline - trio.current_time())

    async with small_system() as system:
        ref, other = await system.spawn(Doer), await system.spawn(Doer)
        for handler in [with_scope, with_timeout] * 20:  # Trio randomizes the order of tasks
            assert await seconds_until_timeout(ref, Do(handler), 1) == 1
    assert system.crashes == 0


@virtual
async def test_timeout_precedes_the_handlers_own_while_timers_change():
    async def handler(actor):
        actor.context.send_after(0.5, calls(lambda _: None))
        with trio.fail_at(actor.context.deadline):
            trio.lowlevel.current_clock().jump(1)
            await trio.sleep_forever()

    async with small_system() as system:
        ref = await system.spawn(Doer)
        for _ in range(20):
            assert await seconds_until_timeout(ref, Do(handler), 1) == 1
    assert system.crashes == 0


@virtual
async def test_zero_or_invalid_timeout_sends_nothing():
    log = []
    async with small_system() as system:
        ref = await system.spawn(Recorder, log)
        assert await seconds_until_timeout(ref, Ask(1), 0) == 0
        for invalid in (-1, nan, "5", True, timedelta(seconds=-1)):
            with pytest.raises(ValueError, match="Ask timeout must be"):
                await ref.ask(Ask(1), timeout=invalid)
    assert log == []


@pytest.mark.parametrize("busy_for", [1, 9], ids=["member becomes available", "all members stay full"])
@virtual
async def test_pool_timeout_includes_the_wait_for_a_member(busy_for):
    async with small_system() as system:
        pool = await system.pool(Doer, size=2, mailbox=Mailbox(1))
        assert await pool.ask(calls(lambda actor: actor.context.deadline), timeout=4) == 4
        for _ in range(2):
            assert pool.broadcast(sleeps(busy_for)) == 2
            await settled()
        assert await seconds_until_timeout(pool, sleeps(9), 4) == 4
        await settled(20)


@given(st.lists(st.tuples(st.integers(0, 5), st.integers(1, 6), st.integers(0, 6)), max_size=8))
def test_concurrent_asks_end_at_their_own_times(asks):
    async def ask(ref, start, limit, duration):
        await trio.sleep(start)
        if duration < limit:
            await ref.ask(sleeps(duration), timeout=limit)
            assert trio.current_time() == start + duration
        else:
            assert await seconds_until_timeout(ref, sleeps(duration), limit) == limit

    async def main():
        async with small_system() as system, trio.open_nursery() as nursery:
            for times in asks:
                nursery.start_soon(ask, await system.spawn(Doer), *times)

    run_virtual(main)


@virtual
async def test_finished_asks_are_not_retained():
    messages = weakref.WeakSet()

    async def ask(ref, limit):
        for _ in range(100):
            messages.add(msg := sleeps(2))
            try:
                await ref.ask(msg, timeout=limit)
            except trio.TooSlowError:
                assert limit == 1

    async with small_system() as system:
        async with trio.open_nursery() as nursery:
            for limit in (1, 3600):
                nursery.start_soon(ask, await system.spawn(Doer), limit)
        await settled()
        gc.collect()
        assert not messages
