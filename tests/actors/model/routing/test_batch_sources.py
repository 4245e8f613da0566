"""`Pool.map` and `Pool.for_each` with async iterables, and with concurrent and batched methods."""

import itertools
import math
import statistics
from collections.abc import AsyncIterator

import pytest
import trio

from actors import Actor, AskCycle, Mailbox, SystemStopped, batched, method, open_system
from actors.node import in_process
from actors.testing import open_test_system

from .test_batches import Worker, drain_after


class Wide(Actor):
    running = 0

    @batched(20, linger=0.2)
    def size_of_batch(self, numbers: list[int]) -> list[int]:
        return [len(numbers)] * len(numbers)

    @batched(500)
    def size_without_linger(self, numbers: list[int]) -> list[int]:
        return [len(numbers)] * len(numbers)

    @method(concurrent=5, shield=True)
    async def overlap(self, seconds: float) -> int:
        self.running += 1
        running = self.running
        await trio.sleep(seconds)
        self.running -= 1
        return running

    @method
    async def plain(self, seconds: float) -> None:
        await trio.sleep(seconds)


class Table(Actor):
    @method
    async def keys(self) -> AsyncIterator[int]:
        for key in range(10):
            yield key

    @method(concurrent=1)
    async def scan(self) -> AsyncIterator[int]:
        for key in range(10):
            yield key

    @method
    def get(self, key: int) -> int:
        return key


async def each_of(items):
    for item in items:
        yield item


async def test_replies_keep_the_order_of_an_async_source(system):
    pool = await system.pool(Worker, size=5)
    items = [number * 7 % 11 for number in range(100)]
    assert await pool.map(Worker.work, each_of(items)) == items
    assert await pool.map(Worker.work, each_of([])) == []


async def test_one_task_reads_an_item_only_when_its_call_can_start(system):
    async def items():
        for _ in range(7):
            read_at.append(trio.current_time() - began)
            tasks.add(trio.lowlevel.current_task())
            yield 5

    pool = await system.pool(Worker, size=3)
    read_at, tasks, began = [], set(), trio.current_time()
    await pool.for_each(Worker.work, items())
    assert (read_at, len(tasks)) == ([0, 0, 0, 5, 5, 5, 10], 1)


async def test_for_each_asks_with_the_request_that_a_function_returns(system):
    pool = await system.pool(Worker, size=2)
    with pytest.raises(ValueError, match="negative") as caught:
        await pool.for_each(lambda number: Worker.work(-number), [0, 0, 3])
    assert caught.value.__notes__[-1].endswith("at item 2: 3")


async def test_an_error_of_an_async_source_is_raised_without_a_group(system):
    async def items():
        yield 1
        raise OSError("unreadable")

    pool = await system.pool(Worker, size=2)
    with pytest.raises(OSError, match="unreadable") as caught:
        await pool.map(Worker.work, items())
    assert caught.value.__notes__[-1].endswith("failed while reading the items")


async def test_a_source_that_is_not_iterable_is_refused(system):
    pool = await system.pool(Worker, size=2)
    with pytest.raises(TypeError, match="not iterable"):
        await pool.map(Worker.work, 3)


async def test_a_generator_is_closed_after_an_error_and_can_await_in_its_finally(system):
    async def items():
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.sleep_forever)
                for item in (100, -1, 5):
                    read.append(item)
                    yield item
        finally:
            await trio.sleep(1)
            read.append("closed")

    pool, read = await system.pool(Worker, size=2), []
    with pytest.raises(ValueError, match="negative"):
        await pool.for_each(Worker.work, items())
    assert read == [100, -1, "closed"]


@pytest.mark.parametrize("pause", [0, math.inf], ids=["at its yield", "in a read"])
async def test_a_cancellation_closes_the_generator(system, pause):
    async def items():
        try:
            with trio.fail_after(1000):
                while True:
                    yield 100
                    await trio.sleep(pause)
        finally:
            closed.append(True)

    pool, closed = await system.pool(Worker, size=2), []
    with trio.move_on_after(5) as scope:
        await pool.for_each(Worker.work, items())
    assert (scope.cancelled_caught, closed) == (True, [True])


async def test_a_timeout_around_the_yield_of_a_source_works(system):
    async def failing():
        with trio.fail_after(3):
            while True:
                yield 10

    async def catching():
        for number in range(10, 15):
            with trio.move_on_after(3):
                yield number

    pool = await system.pool(Worker, size=1)
    with pytest.raises(trio.TooSlowError):
        await pool.map(Worker.work, failing())
    assert await pool.map(Worker.work, catching()) == [10, 11, 12, 13, 14]


async def test_a_shutdown_ends_the_wait_for_an_item_and_finishes_the_calls(autojump_clock):
    async def items():
        try:
            yield 10
            await trio.sleep_forever()
        finally:
            closed.append(trio.current_time())

    closed = []
    async with open_system() as system:
        pool = await system.pool(Worker, size=2)
        drain_after(system, 4)
        with pytest.raises(SystemStopped, match="had finished 1 item"):
            await pool.for_each(Worker.work, items())
    assert (closed, system.report.is_healthy()) == ([4], True)


async def test_a_channel_is_left_open(system):
    send, receive = trio.open_memory_channel(3)
    for number in (-1, 2, 3):
        send.send_nowait(number)
    pool = await system.pool(Worker, size=1)
    with pytest.raises(ValueError, match="negative"):
        await pool.for_each(Worker.work, receive)
    assert receive.receive_nowait() == 2


async def test_calls_that_ask_the_actor_of_the_stream_get_ask_cycle_unless_it_is_concurrent(system):
    table, pool = await system.spawn(Table), await system.pool(Worker, size=2)
    async with table.stream(Table.keys()) as keys:
        with pytest.raises(AskCycle, match="concurrent="):
            await pool.for_each(lambda key: table.ask(Table.get(key)), keys)
    async with table.stream(Table.scan()) as keys:
        await pool.for_each(lambda key: table.ask(Table.get(key)), keys)
    async with table.stream(Table.keys()) as keys:
        assert await pool.map(Worker.work, keys) == list(range(10))


# -- the number of calls


@pytest.mark.parametrize("source", [list, each_of])
async def test_the_calls_fill_the_slots_and_batches_of_each_member(system, source):
    pool = await system.pool(Wide, size=2)
    began = trio.current_time()
    assert max(await pool.map(Wide.overlap, source([1] * 40))) == 5
    assert trio.current_time() - began == 4
    sizes = await pool.map(Wide.size_of_batch, source(range(400)))
    assert sizes.count(20) >= 400 - 2 * 19  # Only the last batch of each member may be partial.
    sizes = await pool.map(Wide.size_without_linger, source(range(8000)))
    assert max(sizes) == 500
    assert statistics.median(sizes) > 250  # A batch without a linger does not wait for a source that is a round behind.


@pytest.mark.system
async def test_the_calls_fill_the_slots_and_batches_of_a_child_process():
    async with open_test_system() as system:
        pool = await system.pool(in_process(Wide), size=2)
        assert max(await pool.map(Wide.overlap, each_of([0.2] * 20))) == 5
        assert max(await pool.map(lambda number: Wide.size_of_batch(number), range(200))) == 20


async def test_a_plain_method_gets_one_call_and_a_function_those_of_the_widest_method(system):
    def items():
        for _ in range(3000):
            read_at.append(trio.current_time())
            yield 1

    pool = await system.pool(Wide, size=2)
    for function, expected in ((Wide.plain, 2), (trio.sleep, 2000)):
        read_at, began = [], trio.current_time()
        with trio.move_on_after(0.5):
            await pool.for_each(function, items())
        assert read_at == [began] * expected


async def test_the_calls_do_not_overflow_a_mailbox_that_rejects(system):
    pool = await system.pool(Wide, size=2, mailbox=Mailbox(limit=10, policy="reject"))
    assert len(await pool.map(Wide.size_of_batch, range(200))) == 200


async def test_a_slot_whose_call_has_timed_out_costs_no_other_item(autojump_clock):
    class Fetcher(Actor):
        @method(concurrent=3, shield=True)
        async def fetch(self, seconds: float) -> None:
            await trio.sleep(seconds)

    async def fetch(seconds):
        try:
            await pool.ask(Fetcher.fetch(seconds), timeout=6)
        except trio.TooSlowError:
            failed.append(seconds)

    failed = []
    async with open_system() as system:
        pool = await system.pool(Fetcher, size=2)
        await pool.for_each(fetch, itertools.chain([math.inf] * 3, [5] * 100))
        await pool.kill()
    assert failed == [math.inf] * 3
