"""`load` returns what was submitted before a restart, and waits for nothing else."""

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, Backoff, Child, handles, one_for_all, one_for_one
from actors.metadata_io import MetadataIo
from lifecycle import Durable
from lifecycle._util._restarts import note_restart
from tests.lifecycle._metadata import Store, disk_full, running, target, write, writer


async def slow_writes(fn, *args):
    """Stand in for a lane in which a write takes a second. Only a read has arguments."""
    await trio.sleep(0 if args else 1)
    return fn(*args)


def slow_writer(store=None, **settings):
    return writer(store or Store(), run_blocking=slow_writes, **settings)


async def generation(one, name="a"):
    """Load as an actor that has just restarted."""
    note_restart()
    with trio.fail_after(5):
        loaded = await one.load(name, target(name))
    return loaded and loaded.generation


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("strategy", [one_for_one, one_for_all])
@pytest.mark.parametrize("is_writer_first", [True, False])
async def test_restarted_actor_keeps_every_confirmed_change(actor_system, strategy, is_writer_first):
    one, receipts = slow_writer(store := Store()), []

    async def collector(inbox):
        saved = await one.load("a", target("a"))
        state = saved.data if saved else b""
        async for number in inbox:
            state += bytes([number])
            receipts.append(one.submit_next("a", target("a"), state))

    children = [Child(MetadataIo, one), Child(collector, name="collector")][:: 1 if is_writer_first else -1]
    supervision = await actor_system.supervise(strategy(max_restarts=10, backoff=Backoff(0.1)), *children)
    for number in (1, -1, 2, 3, -1, 4):
        supervision.child("collector", collector).tell(number)
    await trio.sleep(10)
    assert all(isinstance(receipt.outcome, Durable) for receipt in receipts)
    assert list(store.content("a").data) == [1, 2, 3, 4]


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("child", ["spawned", "supervised"])
async def test_child_of_a_restarted_actor_keeps_every_confirmed_change(actor_system, child):
    one = slow_writer(store := Store())

    async def counter(inbox):
        saved = await one.load("a", target("a"))
        one.submit_next("a", target("a"), (saved.data if saved else b"") + b"+")
        async for _ in inbox:
            pass

    class Parent(Actor):
        async def started(self):
            if child == "spawned":
                await self.context.spawn(counter)
            else:
                await self.context.supervise(one_for_one(), Child(counter))

        @handles(str)
        def crash(self, text):
            raise ValueError(text)

    supervision = await actor_system.supervise(one_for_one(), Child(MetadataIo, one), Child(Parent, name="parent"))
    await trio.sleep(0.1)
    supervision.child("parent", Parent).tell("crash")
    await trio.sleep(10)
    assert store.content("a").data == b"++"


async def test_load_does_not_wait_for_a_write_that_no_restart_has_followed(autojump_clock):
    async with running(one := slow_writer()):
        assert await generation(one) is None
        await one.submit(write("a", 1)).durable()
        one.submit(write("a", 2))
        await wait_all_tasks_blocked()
        loaded = await one.load("a", target("a"))
        assert (loaded.generation, trio.current_time()) == (1, 1)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_resumed_actor_does_not_wait_for_a_write(actor_system):
    class Reader(Actor):
        @handles(str)
        async def read(self, name):
            if not name:
                raise ValueError("no name")
            results.append(await one.load(name, target(name)))

    one, results = slow_writer(), []
    children = Child(MetadataIo, one), Child(Reader, name="reader")
    supervision = await actor_system.supervise(one_for_one(on={ValueError: "resume"}), *children)
    one.submit(write("a", 1))
    for name in ("", "a"):
        supervision.child("reader", Reader).tell(name)
    await trio.sleep(10)
    assert results == [None]  # The file did not exist yet.


async def test_load_ends_although_others_keep_submitting(autojump_clock):
    async def submit():
        for number in range(1, 100):
            one.submit(write("a", number))
            await trio.sleep(0.3)

    async with running(one := slow_writer()), trio.open_nursery() as nursery:
        nursery.start_soon(submit)
        await trio.sleep(0.5)
        assert await generation(one) >= 2


async def test_load_does_not_wait_for_other_resources(autojump_clock):
    async with running(one := slow_writer()):
        one.submit(write("b", 1))
        await wait_all_tasks_blocked()
        assert (await generation(one), trio.current_time()) == (None, 0)


@pytest.mark.parametrize("is_in_flight", [False, True])
async def test_load_does_not_wait_behind_the_queued_writes_of_other_resources(autojump_clock, is_in_flight):
    async with running(one := slow_writer(max_concurrent_writes=1)):
        if is_in_flight:
            one.submit(write("a", 1))
        await wait_all_tasks_blocked()
        for number in range(20):
            one.submit(write(f"other-{number}", 1))
        one.submit(write("a", 2))
        assert await generation(one) == 2
        assert trio.current_time() <= 3


async def test_frequent_loads_do_not_starve_another_resource(autojump_clock):
    async def update(name):
        while True:
            one.submit_next(name, target(name), b"changed")
            note_restart()
            await one.load(name, target(name))

    async with running(one := slow_writer(max_concurrent_writes=1)), trio.open_nursery() as nursery:
        for name in "abcd":
            nursery.start_soon(update, name)
        await trio.sleep(3.5)
        with trio.fail_after(12):
            await one.submit(write("checkpoint", 1)).durable()
        nursery.cancel_scope.cancel()


async def test_load_before_the_first_run_writes_nothing(autojump_clock):
    receipt = (one := slow_writer()).submit(write("a", 1))
    assert (await generation(one), receipt.outcome) == (None, None)


async def test_load_ends_if_the_writer_is_cancelled_meanwhile(autojump_clock):
    async def run_briefly():
        with trio.move_on_after(0.5):
            await one.run()

    (one := slow_writer()).submit(write("a", 1))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_briefly)
        await wait_all_tasks_blocked()
        assert await generation(one) == 1


async def test_cancelled_load_loses_no_write(autojump_clock):
    receipt = (one := slow_writer()).submit(write("a", 1))
    for operation in (one.run, lambda: generation(one)):
        with trio.move_on_after(0.5):
            await operation()
    async with running(one):
        assert await receipt.durable() == 1


async def test_load_after_a_failed_write_returns_the_file_even_at_the_waiter_limit(autojump_clock):
    (store := Store()).failures["a", 2] = disk_full
    async with running(one := slow_writer(store, max_waiters=1)):
        await one.submit(write("a", 1)).durable()
        one.submit(write("a", 2)).notify(lambda _: None)
        assert await generation(one) == 1
