"""Costs do not grow faster than the work. The tests count executed lines, so they do not depend on the machine."""

import sys
from contextlib import contextmanager

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, Child, Mailbox, Terminated, handles, one_for_one, open_system
from tests.actors._policies import policies
from tests.actors._systems import Do, Doer, DoNow, Note, Recorder

SIZE = 100


@contextmanager
def counting_lines(counts):
    def trace(frame, event, argument):
        counts[-1] += event == "line"
        return None if frame.f_code.co_name == "path_of" else trace  # A dead letter has a path as long as the chain.

    counts.append(0)
    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(previous)


async def assert_linear(scenario):
    counts = []
    for size in SIZE, 6 * SIZE:
        async with open_system() as system:
            await scenario(system, size, counting_lines(counts))
    assert 3 < counts[1] / counts[0] < 7.5


async def chain(system, size, link):
    refs = [await system.spawn(Doer)]
    while len(refs) < size:
        refs.append(await refs[-1].ask(Do(link)))
    return refs


async def block(_):
    await trio.sleep_forever()


def plain(actor):
    return actor.context.spawn(Doer)


async def supervised(actor):
    return (await actor.context.supervise(one_for_one(), Child(Doer))).children()[0]


@pytest.mark.parametrize("link", [plain, supervised])
@pytest.mark.parametrize("how", ["stop", "drain", "kill", "own stop", "kill while busy", "escalate", "shutdown"])
@pytest.mark.system
async def test_chain_stops_in_linear_time(autojump_clock, link, how):
    async def scenario(system, size, counting):
        refs = await chain(system, size, link)
        for ref in refs if how == "kill while busy" else ():
            ref.tell(Do(block))
        if how == "escalate":  # Each level waits for the last one, until the kill.
            refs[-1].tell(Do(block))
            await wait_all_tasks_blocked()
            refs[0].tell(DoNow(lambda actor: actor.context.stop()))
        await wait_all_tasks_blocked()
        with counting, trio.CancelScope(shield=True):  # A shutdown cancels the block of the system.
            if how == "own stop":
                refs[0].tell(DoNow(lambda actor: actor.context.stop()))
            elif how == "shutdown":
                system.stop()
            else:
                await {"stop": refs[0].stop, "drain": refs[0].drain}.get(how, refs[0].kill)()
            await refs[0].wait_stopped()
        assert not any(ref.alive for ref in refs)

    await assert_linear(scenario)


class Watcher(Actor[Do | DoNow | Terminated | Note]):
    mailbox = Mailbox(10 * SIZE)
    do, do_now = Doer.do, Doer.do_now

    @handles(Terminated)
    def terminated(self, msg):
        raise AssertionError(f"{msg} was delivered after unwatch()")

    @handles(Note)
    def note(self, msg):
        pass


@pytest.mark.parametrize("order", [list, reversed])
@pytest.mark.parametrize("notices", ["none", "queued", "held behind messages"])
async def test_unwatching_many_actors_takes_linear_time(autojump_clock, notices, order):
    async def scenario(system, size, counting):
        async def watch_and_unwatch(actor):
            refs = [await system.spawn(Doer) for _ in range(size)]
            for ref in refs:
                actor.context.watch(ref)
                if notices == "held behind messages":
                    await ref.ask(DoNow(lambda _: actor.context.ref.tell(Note(0))))
            with counting:
                for ref in refs if notices != "none" else ():
                    await ref.stop()
                for ref in order(refs):
                    actor.context.unwatch(ref)

        await (await system.spawn(Watcher)).ask(Do(watch_and_unwatch))

    await assert_linear(scenario)


async def test_a_pool_shuts_down_in_linear_time(autojump_clock):
    async def member(inbox):
        async for _ in inbox:
            pass

    async def scenario(system, size, counting):
        pool = await system.pool(member, size=size)
        with counting, trio.CancelScope(shield=True):  # A shutdown cancels the block of the system.
            system.drain()
            await pool.wait_stopped()

    await assert_linear(scenario)


async def test_many_watchers_unwatch_in_linear_time(autojump_clock):
    async def scenario(system, size, counting):
        watched, watchers = await system.spawn(Doer), [await system.spawn(Watcher) for _ in range(size)]
        for watcher in watchers:
            await watcher.ask(DoNow(lambda actor: actor.context.watch(watched)))
        with counting:
            for watcher in watchers:
                await watcher.ask(DoNow(lambda actor: actor.context.unwatch(watched)))
        await watched.stop()

    await assert_linear(scenario)


@pytest.mark.parametrize("policy", policies(type, without=("reject", "drop_stale")).values())
@pytest.mark.parametrize("is_actor", [False, True])
async def test_send_loop_lets_other_tasks_run(system, policy, is_actor):
    sent, turns = [0], []

    async def flood(_):
        for n in range(2000):
            await target.send(Note(n))
            sent[0] += 1

    async def observe():
        while sent[0] < 2000:
            turns.append(sent[0])
            await trio.lowlevel.checkpoint()

    target = await system.spawn(Recorder, [], mailbox=Mailbox(10, policy))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(observe)
        await ((await system.spawn(Doer)).ask(Do(flood)) if is_actor else flood(None))
    assert max(after - before for before, after in zip([0, *turns], [*turns, 2000], strict=True)) < 200


async def work(_):
    await trio.sleep(1)


async def assert_constant(scenario):
    counts = []
    for size in SIZE // 2, 3 * SIZE:
        async with open_system() as system:
            await scenario(system, size, counting_lines(counts))
    assert counts[1] / counts[0] < 1.2


async def test_a_send_to_a_busy_pool_takes_constant_time(autojump_clock):
    async def scenario(system, size, counting):
        pool = await system.pool(Doer, size=size)
        for _ in range(3 * size):
            pool.tell(Do(work))
        await trio.sleep(1.5)  # Each member has finished a message.
        pool.tell(Do(work))
        with counting:
            for _ in range(100):
                await pool.send(Do(work))
                await trio.lowlevel.checkpoint()
        await pool.kill()

    await assert_constant(scenario)


@pytest.mark.parametrize("callers", [1, 3])
async def test_an_ask_to_a_hub_that_gathers_replies_takes_constant_time(autojump_clock, callers):
    async def scenario(system, size, counting):
        hub, *refs = [await system.spawn(Doer) for _ in range(1 + callers + size)]

        async def gather(_):
            async with trio.open_nursery() as nursery:
                for ref in refs[callers:]:
                    nursery.start_soon(ref.ask, Do(work))

        async def ask_through(chain):
            await chain[0].ask(Do(lambda _: ask_through(chain[1:])) if chain[1:] else DoNow(id))

        hub.tell(Do(gather))
        await wait_all_tasks_blocked()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask_through, [*refs[:callers], hub])
            with counting:
                await wait_all_tasks_blocked()

    await assert_constant(scenario)
