"""In a batch, the timeout or crash of one item costs no other item."""

import math
import time

import pytest
import trio

from actors import Actor, ActorCrashed, Backoff, Call, method, one_for_one, open_system
from actors.node import in_process


class Converter(Actor[Call["Converter"]]):
    @method(shield=True)
    async def convert(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError
        await trio.sleep(seconds)


async def failures_of(pool, request, items, seconds):
    """Return the items whose ask has failed."""

    async def handle(item):
        try:
            await pool.ask(request(item), timeout=seconds)
        except trio.TooSlowError, ActorCrashed:
            failed.append(item)

    failed = []
    await pool.for_each(handle, items)
    await pool.kill()
    return failed


@pytest.mark.parametrize("size", [2, 3, 40])
@pytest.mark.parametrize("bad", [math.inf, 100, -1], ids=["hangs", "is slow", "crashes"])
async def test_only_the_bad_item_fails(autojump_clock, size, bad):
    async with open_system() as system:
        pool = await system.pool(Converter, size=size, strategy=one_for_one(backoff=Backoff(30)))
        assert await failures_of(pool, Converter.convert, [bad] + [5] * 400, seconds=9) == [bad]


async def test_a_member_takes_items_again_as_soon_as_it_is_free(autojump_clock):
    async with open_system() as system:
        pool = await system.pool(Converter, size=2)
        assert await failures_of(pool, Converter.convert, [22] + [5] * 10, seconds=9) == [22]
        assert trio.current_time() == 37  # 22 + 3 * 5


async def test_a_member_that_is_removed_takes_its_slot_along(autojump_clock):
    async with open_system() as system:
        pool = await system.pool(Converter, size=3, strategy=one_for_one(on={ValueError: "stop"}))
        assert await failures_of(pool, Converter.convert, [-1] + [5] * 60, seconds=9) == [-1]


async def test_a_batch_ends_if_all_members_hang(autojump_clock):
    async with open_system() as system:
        pool = await system.pool(Converter, size=2)
        items = [math.inf, math.inf, 1, 1, 1, 1]
        assert await failures_of(pool, Converter.convert, items, seconds=9) == items
        assert trio.current_time() == 27


class Blocker(Actor[Call["Blocker"]]):
    @method
    def convert(self, seconds: float) -> None:
        time.sleep(seconds)


@pytest.mark.system
@pytest.mark.parametrize("ahead", [1, 4])
async def test_a_hung_process_costs_only_the_items_that_it_has_received(ahead):
    async with open_system() as system:
        pool = await system.pool(in_process(Blocker, ahead=ahead, overrun=600), size=2)
        failed = await failures_of(pool, Blocker.convert, [3600.0] + [0.05] * 120, seconds=3)
    assert 3600 in failed
    assert len(failed) <= 2 * ahead - 1  # The others were sent to it before its timeout.
