"""`Pool.map` and `Pool.for_each`."""

import dataclasses
import itertools
import signal
import tracemalloc
from contextlib import suppress

import pytest
import trio
import trio.testing

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    Call,
    NoMembers,
    SystemStopped,
    method,
    one_for_one,
    open_system,
)
from actors.node import in_process
from actors.testing import open_test_system


class Worker(Actor[Call["Worker"]]):
    @method(raises=ValueError)
    async def work(self, seconds: int) -> int:
        await trio.sleep(abs(seconds))
        if seconds < 0:
            raise ValueError("negative")
        return seconds

    @method
    def invert(self, number: int) -> float:
        return 1 / number


def drain_after(system, seconds):
    async def drain():
        await trio.sleep(seconds)
        system.drain()

    system.service.spawner.spawn(drain)


async def test_replies_keep_their_order_and_no_item_waits_behind_a_slow_one(system):
    pool = await system.pool(Worker, size=2)
    items, began = [12, 1, 2, 3, 1, 2, 3], trio.current_time()
    assert await pool.map(Worker.work, iter(items)) == items
    assert trio.current_time() - began == 12


async def test_no_items_is_a_checkpoint(system):
    pool = await system.pool(Worker, size=2)
    with trio.testing.assert_checkpoints():
        assert await pool.map(Worker.work, []) == []


async def test_an_item_is_read_only_when_its_call_can_start(system):
    def items():
        for _ in range(7):
            read_at.append(trio.current_time() - began)
            yield 5

    pool = await system.pool(Worker, size=3)
    read_at, began = [], trio.current_time()
    await pool.map(Worker.work, items())
    assert read_at == [0, 0, 0, 5, 5, 5, 10]


async def test_a_source_is_not_read_after_its_end(system):
    class Terminal:
        lines = iter([1, None, 2])

        def __iter__(self):
            return self

        def __next__(self):
            if (line := next(self.lines)) is None:
                raise StopIteration
            return line

    pool = await system.pool(Worker, size=3)
    assert await pool.map(Worker.work, Terminal()) == [1]


@pytest.mark.system
@pytest.mark.parametrize(("ahead", "expected"), [(1, 2), (3, 6)])
async def test_a_member_in_another_process_gets_as_many_calls_as_it_takes_ahead(ahead, expected):
    async def invert(number):
        running.add(number)
        counts.append(len(running))
        await pool.ask(Worker.invert(number))
        running.remove(number)

    running, counts = set(), []
    async with open_test_system() as system:
        pool = await system.pool(in_process(Worker, ahead=ahead), size=2)
        await pool.for_each(invert, range(1, 50))
    assert (len(counts), max(counts)) == (49, expected)


async def test_memory_does_not_grow_with_the_input(actor_system):
    async def peak(count):
        tracemalloc.start()
        try:
            await pool.for_each(lambda number: pool.ask(Worker.invert(number)), range(1, count))
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    pool = await actor_system.pool(Worker, size=2)
    few = await peak(300)
    assert await peak(3000) < few + 2700 * 4  # A list would need twice that for its pointers alone.


# -- errors


async def test_the_first_error_cancels_the_other_calls_and_names_its_item(system):
    pool = await system.pool(Worker, size=2, name="workers")
    items, began = iter([1000, -17, 5]), trio.current_time()
    with pytest.raises(ValueError, match="negative") as caught:
        await pool.map(Worker.work, items)
    assert caught.value.__notes__[-1] == "Pool 'workers' failed at item 1: -17"
    assert (trio.current_time() - began, next(items)) == (17, 5)
    assert await pool.map(Worker.work, [1, 1]) == [1, 1]
    assert trio.current_time() - began == 18


@dataclasses.dataclass(frozen=True)
class FrozenError(Exception):
    code: int


@pytest.mark.parametrize("error", [SystemExit(3), KeyboardInterrupt(), KeyError("key"), FrozenError(1)], ids=repr)
async def test_an_error_of_the_function_is_not_wrapped(system, error):
    async def fail(_):
        raise error

    pool = await system.pool(Worker, size=2)
    with pytest.raises(type(error)) as caught:
        await pool.for_each(fail, range(5))
    assert caught.value is error


def test_ctrl_c_under_a_plain_trio_run_is_not_wrapped():
    async def interrupt(_):
        trio.lowlevel.current_trio_token().run_sync_soon(signal.raise_signal, signal.SIGINT)
        await trio.sleep_forever()

    async def main():
        async with open_system() as system:
            await (await system.pool(Worker, size=1)).for_each(interrupt, [1])

    with pytest.raises(KeyboardInterrupt):
        trio.run(main)


async def test_a_plain_function_that_raises_stop_iteration_has_its_item_noted(system):
    pool, seconds = await system.pool(Worker, size=1, name="workers"), iter([1, 2])
    with pytest.raises(RuntimeError, match="StopIteration") as caught:
        await pool.for_each(lambda _: pool.ask(Worker.work(next(seconds))), range(5))
    assert caught.value.__notes__ == ["Pool 'workers' failed at item 2: 2"]


async def test_an_error_during_the_cancellation_is_noted(system):
    async def work(seconds):
        try:
            await pool.ask(Worker.work(seconds))
        except trio.Cancelled:
            raise OSError("cannot clean up") from None

    pool = await system.pool(Worker, size=2)
    with pytest.raises(ValueError, match=r"also failed at item 0: 9 \(OSError: cannot clean up\)"):
        await pool.for_each(work, [9, -1])


async def test_an_error_of_the_source_is_raised(system):
    pool = await system.pool(Worker, size=2)
    with pytest.raises(ValueError, match="failed while reading the items"):
        await pool.map(Worker.work, map(int, ["1", "two"]))


async def test_the_note_is_one_short_line_whatever_the_item(system):
    class Unprintable:
        def __repr__(self):
            raise RuntimeError

    async def fail(_):
        raise KeyError

    pool = await system.pool(Worker, size=1)
    for item in Unprintable(), "line\n" * 10_000, list(range(10_000)):
        with pytest.raises(KeyError) as caught:
            await pool.for_each(fail, [item])
        (note,) = caught.value.__notes__
        assert len(note.splitlines()) == 1
        assert len(note) < 250


async def test_a_crash_fails_the_batch_unless_the_function_catches_it(autojump_clock):
    async def invert(number):
        with suppress(ActorCrashed):
            results.append(await pool.ask(Worker.invert(number)))

    results = []
    async with open_system() as system:
        pool = await system.pool(Worker, size=2, strategy=one_for_one(max_restarts=100))
        with pytest.raises(ActorCrashed, match="at item 1: 0"):
            await pool.map(Worker.invert, [1, 0, 2])
        await pool.for_each(invert, [1, 0, 0, 0, 0, 0, 0, 2])
    assert sorted(results) == [0.5, 1]


async def test_a_pool_without_members_ends_a_function_that_catches_every_error(autojump_clock):
    async def invert(number):
        with suppress(Exception):
            await pool.ask(Worker.invert(number))

    async with open_system() as system:
        pool = await system.pool(Worker, size=2, restart="temporary")
        with pytest.raises(NoMembers):
            await pool.for_each(invert, itertools.repeat(0))
        with pytest.raises(NoMembers):
            await pool.map(Worker.invert, [1])


async def test_a_function_of_the_wrong_kind_is_refused(system):
    async def forgets_await(number):
        return pool.ask(Worker.invert(number))

    pool = await system.pool(Worker, size=2)
    with pytest.raises(TypeError, match=r"forgets_await\(\) returned a coroutine .* Add an await"):
        await pool.for_each(forgets_await, [1])
    with pytest.raises(TypeError, match=r"forgets_await\(\) is async\. Use for_each"):
        await pool.map(forgets_await, [1])
    with pytest.raises(TypeError, match=r"requires a method or an async function.* returned int\. Use map"):
        await pool.for_each(abs, [1])


async def test_a_timeout_cancels_the_running_calls(system):
    pool = await system.pool(Worker, size=2)
    began = trio.current_time()
    with pytest.raises(trio.TooSlowError), trio.fail_after(3):
        await pool.map(Worker.work, [100] * 5)
    await system.wait_idle()
    assert trio.current_time() - began == 3


async def test_a_function_that_never_waits_lets_other_tasks_run(actor_system):
    async def skip(number):
        seen.append(number)
        has_begun.set()

    pool, seen, has_begun = await actor_system.pool(Worker, size=2), [], trio.Event()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pool.for_each, skip, range(100_000))
        await has_begun.wait()
        nursery.cancel_scope.cancel()
    assert 0 < len(seen) < 1000


# -- shutdown


async def test_a_shutdown_waits_for_the_running_calls_and_starts_no_more(autojump_clock):
    async def work(number):
        started.append(number)
        await pool.ask(Worker.work(2))
        await trio.sleep(1)
        saved.append(number)

    started, saved = [], []
    async with open_system() as system:
        pool = await system.pool(Worker, size=2)
        drain_after(system, 4)
        with pytest.raises(SystemStopped, match="had finished 4 items"):
            await pool.for_each(work, range(100))
        saved.append("raised")
    assert (started, sorted(saved[:-1]), saved[-1]) == ([0, 1, 2, 3], [0, 1, 2, 3], "raised")
    assert system.report.is_healthy()


@pytest.mark.parametrize("catches", [(), (ActorStopped,)])
async def test_a_refused_ask_of_the_last_item_does_not_complete_the_batch(autojump_clock, catches):
    async def work(seconds):
        await trio.sleep(seconds)
        with suppress(*catches):
            replies.append(await pool.ask(Worker.work(seconds)))

    replies = []
    async with open_system() as system:
        pool = await system.pool(Worker, size=2)
        drain_after(system, 5)
        with pytest.raises(SystemStopped):
            await pool.for_each(work, [4, 6])
        replies.append("raised")
    assert replies == [4, "raised"]


async def test_an_error_in_a_shutdown_is_raised_after_the_other_calls(autojump_clock):
    async def work(seconds):
        replies.append(await pool.ask(Worker.work(seconds)))

    replies = []
    with pytest.raises(ValueError, match="at item 0: -2"):
        async with open_system() as system:
            pool = await system.pool(Worker, size=2)
            drain_after(system, 1)
            await pool.for_each(work, [-2, 3, 1])
    assert replies == [3]


async def test_a_batch_that_begins_in_a_shutdown_reads_nothing(autojump_clock):
    items, lines_after = iter([1, 2]), []
    async with open_system() as system:
        pool = await system.pool(Worker, size=2)
        system.drain()
        await pool.map(Worker.work, items)
        lines_after.append("ran")
    assert (list(items), lines_after) == ([1, 2], [])


async def test_an_actor_finishes_its_batch_in_a_shutdown(autojump_clock):
    async def summarize(inbox, pool):
        async for items in inbox:
            replies = await pool.map(Worker.work, items)
            sums.append(sum(replies))

    sums = []
    async with open_system() as system:
        pool = await system.pool(Worker, size=2)
        (await system.spawn(summarize, pool, needs=[pool])).tell([1] * 20)
    assert (sums, system.report.is_healthy()) == ([20], True)
