"""A busy task saves a round of Trio's scheduler only if nothing else would run in it.

The floods count their messages, and a slice has at most 64, so no test measures time.
"""

import asyncio
import gc
import os
import socket
import sys
import threading
import traceback
import types
from functools import partial
from itertools import pairwise

import pytest
import trio
from trio.testing import MockClock, assert_checkpoints, wait_all_tasks_blocked

from actors import Actor, Call, Inbox, Request, aio, method, open_system

from ._random_programs import Checker, protected_interrupt

BEFORE_EVENT = 300
"""Enough messages for the other tasks of the test to be waiting."""

FEW_SLICES = 4 * 66
UNFAIR = 5000


class Flood:
    """A message counter that calls `event` at message `BEFORE_EVENT`, and stops at `end` or at message `UNFAIR`."""

    def __init__(self, event=lambda: None):
        self.event, self.count, self.delay, self.over = event, 0, None, trio.Event()

    def goes_on(self):
        self.count += 1
        if self.count == BEFORE_EVENT:
            self.event()
        if self.count == UNFAIR:
            self.end()
        return not self.over.is_set()

    def end(self):
        if not self.over.is_set():
            self.delay = self.count - BEFORE_EVENT
            self.over.set()


class Busy(Actor[Call["Busy"]]):
    @method
    def plain(self) -> None:
        pass

    @method
    async def awaiting(self) -> None:
        pass

    @method
    async def spin(self, flood: object) -> None:
        while flood.goes_on():
            await trio.lowlevel.checkpoint()

    @method
    async def bounce(self, other: object, flood: object) -> None:
        if flood.goes_on():
            other.tell(Busy.bounce(self.context.ref, flood))


async def repeat_to_itself(inbox):
    async for flood in inbox:
        if flood.goes_on():
            inbox.context.ref.tell(flood)


async def plain_asks(system, flood):
    busy = await system.spawn(Busy)
    while flood.goes_on():
        await busy.ask(Busy.plain())


async def async_asks(system, flood):
    busy = await system.spawn(Busy)
    while flood.goes_on():
        await busy.ask(Busy.awaiting())


async def checkpoints_of_a_handler(system, flood, seconds=None):
    busy, ended = await system.spawn(Busy), Flood()
    ended.end()
    await busy.ask(Busy.spin(ended))  # The first message of a class does not take the receiver's step.
    await trio.lowlevel.checkpoint()
    await busy.ask(Busy.spin(flood), timeout=seconds)


async def spawns(system, flood):
    while flood.goes_on():
        await system.spawn(Busy)


async def class_backlog(system, flood):
    busy = await system.spawn(Busy)
    busy.tell(Busy.bounce(busy, flood))
    await flood.over.wait()


async def function_backlog(system, flood):
    (await system.spawn(repeat_to_itself)).tell(flood)
    await flood.over.wait()


async def ping_pong(system, flood):
    (await system.spawn(Busy)).tell(Busy.bounce(await system.spawn(Busy), flood))
    await flood.over.wait()


async def skipped_items(system, flood):
    async def skip(item):
        pass

    await (await system.pool(Busy, size=1)).for_each(skip, iter(flood.goes_on, False))


YIELDING_LOOPS = [plain_asks, async_asks, spawns]
LOOPS = [*YIELDING_LOOPS, checkpoints_of_a_handler]
FLOODS = pytest.mark.parametrize("run", [*LOOPS, class_backlog, function_backlog, ping_pong, skipped_items])


async def delay_of(run, event, wait):
    """Return the number of messages between the call of `event` and the return of `wait`."""
    flood = Flood(event)
    async with open_system() as system, trio.open_nursery() as nursery:
        nursery.start_soon(run, system, flood)
        await wait()
        flood.end()
    return flood.delay


@FLOODS
async def test_a_woken_task_runs(run):
    event = trio.Event()
    assert 0 <= await delay_of(run, event.set, event.wait) < FEW_SLICES


@FLOODS
async def test_a_socket_is_read(run):
    ours, theirs = socket.socketpair()
    with ours, theirs:
        delay = await delay_of(run, partial(theirs.send, b"x"), partial(trio.lowlevel.wait_readable, ours))
    assert 0 <= delay < FEW_SLICES


@FLOODS
def test_a_timer_fires(run):
    clock = MockClock()
    assert 0 <= trio.run(delay_of, run, partial(clock.jump, 1), partial(trio.sleep, 0.5), clock=clock) < FEW_SLICES


@FLOODS
async def test_a_call_from_a_thread_runs(run):
    event, token = trio.Event(), trio.lowlevel.current_trio_token()

    def call_from_thread():
        thread = threading.Thread(target=token.run_sync_soon, args=(event.set,))
        thread.start()
        thread.join()

    assert 0 <= await delay_of(run, call_from_thread, event.wait) < FEW_SLICES


@FLOODS
async def test_a_task_that_is_later_in_the_same_round_runs(run):
    """Trio orders a round at random, so the spinning task comes second in about half of them."""
    flood, counts = Flood(), [0]
    async with open_system() as system, trio.open_nursery() as nursery:
        nursery.start_soon(run, system, flood)
        while flood.count < 2000:
            await trio.lowlevel.checkpoint()
            counts.append(flood.count)
        flood.end()
    assert max(later - earlier for earlier, later in pairwise(counts)) < FEW_SLICES


@FLOODS
def test_the_host_of_a_guest_run_gets_its_turn(run):
    async def main():
        loop = asyncio.get_running_loop()
        flood = Flood(lambda: loop.call_soon(lambda: woken.append(flood.count)))
        async with aio.open_system() as system:
            await aio.call(run(system, flood))

    woken = []
    asyncio.run(main())
    assert BEFORE_EVENT <= woken[0] < BEFORE_EVENT + FEW_SLICES


async def test_a_wait_that_is_cancelled_at_once_still_raises():
    class Waiter(Actor[Call["Waiter"]]):
        @method
        async def is_cancelled(self) -> bool:
            with trio.CancelScope() as scope:
                scope.cancel()
                await trio.Event().wait()
            return scope.cancelled_caught

    async with open_system() as system:
        waiter = await system.spawn(Waiter)
        assert [await waiter.ask(Waiter.is_cancelled()) for _ in range(10)] == [True] * 10


async def checkpoints(system, flood):
    while flood.goes_on():
        await trio.lowlevel.checkpoint()


@pytest.mark.parametrize("run", [*LOOPS, checkpoints])
async def test_an_asker_continues_while_its_receiver_floods_after_the_reply(run):
    class Start(Request[None]):
        pass

    async def reply_and_flood(inbox: Inbox[Start]):
        async for message in inbox:
            inbox.reply(message, None)
            if floods:
                await run(system, floods[0])

    floods = []
    async with open_system() as system:
        receiver = await system.spawn(reply_and_flood)
        await receiver.ask(Start())
        await wait_all_tasks_blocked()
        floods.append(Flood())
        await receiver.ask(Start())
        floods[0].end()
        await receiver.drain()
    assert floods[0].count < FEW_SLICES


@pytest.mark.parametrize("run", LOOPS)
async def test_a_cancelled_loop_sends_nothing_more(run):
    for before in range(BEFORE_EVENT - 70, BEFORE_EVENT):  # One of these cancels at the end of a slice.
        async with open_system() as system:
            with trio.CancelScope() as scope:
                flood = Flood(scope.cancel)
                flood.count = before
                await run(system, flood)
        assert flood.count == BEFORE_EVENT


@pytest.mark.parametrize("run", LOOPS)
def test_a_deferred_ctrl_c_ends_a_loop(run):
    if threading.current_thread() is not threading.main_thread():
        pytest.skip("Only the main thread gets signals.")
    flood = Flood(protected_interrupt)

    async def main():
        async with open_system() as system:
            await run(system, flood)

    with pytest.RaisesGroup(KeyboardInterrupt, allow_unwrapped=True, flatten_subgroups=True):
        trio.run(main)
    assert flood.count < BEFORE_EVENT + FEW_SLICES


def test_an_ask_times_out_while_its_handler_only_yields():
    clock = MockClock()
    flood = Flood(partial(clock.jump, 2))

    async def main():
        async with open_system() as system:
            with pytest.raises(trio.TooSlowError):
                await checkpoints_of_a_handler(system, flood, seconds=1)

    trio.run(main, clock=clock)
    assert flood.count < BEFORE_EVENT + 10


@types.coroutine
def count_yields(coroutine):
    count, answer = 0, None
    try:
        while True:
            answer = yield coroutine.send(answer)
            count += 1
    except StopIteration:
        return count


@pytest.mark.skipif(sys.platform != "linux", reason="needs epoll")
@pytest.mark.parametrize("run", YIELDING_LOOPS)
@pytest.mark.parametrize(("options", "saves_rounds"), [({}, True), ({"slices": "count"}, False)], ids=repr)
async def test_a_lone_loop_saves_its_rounds(run, options, saves_rounds):
    async with open_system(**options) as system:
        system._core.slice.clock = lambda: 0.0  # Only the count ends a slice.
        assert (await count_yields(run(system, Flood())) < UNFAIR // 200) is saves_rounds


@FLOODS
async def test_a_flood_releases_its_cancel_scopes(run):
    """Trio keeps an exited scope until a round, if a scope with an earlier deadline is open."""

    class WithTimeouts(Flood):
        def goes_on(self):
            with trio.move_on_after(120):  # noqa: ASYNC100 (only its deadline matters)
                self.count += 1
            if self.count == limit:
                kept.append(sum(type(each) is trio.CancelScope for each in gc.get_objects()))
                self.end()
            return not self.over.is_set()

    kept, limit = [], 8000
    gc.collect()
    before = sum(type(each) is trio.CancelScope for each in gc.get_objects())
    async with open_system() as system:
        with trio.fail_after(100):
            await run(system, WithTimeouts())
    assert kept[0] - before < limit / 2


@pytest.mark.skipif(sys.platform == "win32", reason="needs fork")
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
async def test_a_child_that_is_forked_under_a_backlog_does_not_continue_its_actor():
    async def fork_once(inbox):
        try:
            await anext(inbox)
            children.append(os.fork())
            async for _ in inbox:
                pass
        finally:
            if children == [0]:
                os._exit(7)

    children = []
    async with open_system() as system:
        forking = await system.spawn(fork_once)
        for number in range(200):
            forking.tell(number)
        await forking.drain()
    assert await trio.to_thread.run_sync(os.waitpid, children[0], 0) == (children[0], 0)


@pytest.mark.skipif(sys.platform != "linux", reason="needs epoll")
async def test_a_handler_that_takes_a_free_lock_continues_in_the_step_of_its_ask():
    class Locked(Actor[Call["Locked"]]):
        @method
        async def callers(self) -> list[str]:
            async with trio.Lock():
                return [frame.name for frame in traceback.extract_stack()]

    async with open_system() as system:
        locked = await system.spawn(Locked)
        await locked.ask(Locked.callers())
        await wait_all_tasks_blocked()
        assert "ask" in await locked.ask(Locked.callers())


@pytest.mark.parametrize("run", YIELDING_LOOPS)
async def test_an_instrument_sees_every_round(run):
    async with open_system() as system:
        trio.lowlevel.add_instrument(Checker())
        assert await count_yields(run(system, Flood())) >= UNFAIR // 66


async def test_a_saved_round_counts_as_a_checkpoint():
    async with open_system() as system:
        busy = await system.spawn(Busy)
        await wait_all_tasks_blocked()
        for _ in range(5):
            with assert_checkpoints():
                for _ in range(66):
                    await busy.ask(Busy.plain())
