"""A busy entity recognizes a new request ID without a read, and still never runs a handler for a stored one."""

import pytest
import trio

from actors import ActorCrashed
from actors.entities import open_entities
from actors.entities._runtime import _replies
from actors.testing import open_test_system
from leases import OutcomeUnknown, StoreUnavailable

from ._journal import Journal, Script, Write, in_order, read
from .conftest import fence


@pytest.fixture
def started():
    """The lines of all `Write` turns that began, including those that did not commit."""
    lines = []

    class Recorded(Journal):
        def write(self, msg):
            lines.append(msg.line)
            return super().write(msg)

    return Recorded, lines


async def write(ref, numbers):
    """Write each number with itself as the request ID. In order from 1, each reply equals its number."""
    return [await ref.ask(Write(str(number)), request_id=str(number)) for number in numbers]


async def check(ref, first, last):
    numbers = range(first, last + 1)
    assert await write(ref, numbers) == list(numbers)


def lines_up_to(last):
    return [str(number) for number in range(1, last + 1)]


async def reads_for(faults, requests):
    """Return how many request IDs are read from the store while `requests` runs."""
    faults.calls["load"].clear()
    await requests
    return sum(len(keys) for (_, keys), _ in faults.calls["load"])


async def test_new_ids_of_a_busy_entity_need_no_read(autojump_clock, serve, faults):
    async with serve() as entities:
        for key in "ab":  # The same IDs, which are scoped to the entity.
            ref = entities.ref(Journal, key)
            await check(ref, 1, 20)
            assert await reads_for(faults, check(ref, 21, 100)) == 0
            assert await reads_for(faults, check(ref, 1, 100)) == 100


@pytest.mark.parametrize("stored", [20, 300])
async def test_ids_of_an_earlier_activation_start_no_handler(autojump_clock, serve, faults, started, stored):
    kind, lines = started
    async with serve(kind, idle_timeout=10) as entities:
        ref = entities.ref(kind, "a")
        await check(ref, 1, stored)
        await trio.sleep(11)
        await check(ref, stored + 1, stored + 70)
        assert await reads_for(faults, check(ref, stored + 71, stored + 80)) == 0
        await check(ref, 1, stored + 80)
        assert entities.snapshot().types[0].activations == 2
    assert lines == lines_up_to(stored + 80)


async def test_entity_with_too_many_ids_to_list_reads_each_one(autojump_clock, serve, faults):
    async with serve(idle_timeout=10) as entities:
        ref = entities.ref(Journal, "a")
        await check(ref, 1, 300)
        await trio.sleep(11)
        assert await reads_for(faults, check(ref, 301, 330)) == 30
        await check(ref, 1, 330)


async def test_ids_of_another_owner_start_no_handler(autojump_clock, serve, started):
    kind, lines = started
    async with serve(kind, partitions=1) as first:
        ref = first.ref(kind, "a")
        await check(ref, 1, 20)
        async with serve(kind, partitions=1) as second:
            await check(second.ref(kind, "a"), 21, 40)
            assert second.snapshot().types[0].turns == 20
        await check(ref, 41, 60)
        await check(ref, 1, 60)
    assert lines == lines_up_to(60)


async def test_ids_that_commit_around_the_listing_start_no_handler(autojump_clock, serve, faults, started):
    kind, lines = started
    faults.delay = 0.1
    async with serve(kind) as entities:
        ref = entities.ref(kind, "a")
        for _ in range(2):
            numbers = sorted([*range(1, 31)] * 2)
            replies = await in_order(*(ref.ask(Write(str(number)), request_id=str(number)) for number in numbers))
            assert replies == numbers
        numbers = [31, 31, 32, 31]
        assert await in_order(*(ref.ask(Write(str(number)), request_id=str(number)) for number in numbers)) == numbers
    assert lines == lines_up_to(32)


@pytest.mark.parametrize("is_applied", [False, True])
@pytest.mark.parametrize("is_fenced", [False, True])
async def test_id_with_an_unknown_outcome_applies_once(autojump_clock, serve, faults, started, is_applied, is_fenced):
    async def interfere():
        await trio.sleep(1.5)  # Between the two attempts to commit.
        if is_fenced:
            fence(serve.store)

    kind, lines = started
    async with serve(kind) as entities:
        ref = entities.ref(kind, "a")
        await check(ref, 1, 20)
        faults.delay, faults.applies_failed_calls = 1, is_applied
        faults.errors["commit"] = [OutcomeUnknown("db", "commit", "connection lost")]
        assert await in_order(write(ref, [21]), interfere()) == [[21], None]
        await check(ref, 1, 40)
    assert lines.count("21") == (2 if is_fenced and not is_applied else 1)
    assert list(dict.fromkeys(lines)) == lines_up_to(40)


async def test_expired_or_failed_id_runs_again(autojump_clock, serve):
    async with serve(request_window=100) as entities:
        ref = entities.ref(Journal, "a")
        await check(ref, 1, 20)
        with pytest.raises(ActorCrashed):
            await ref.ask(Script(write="lost", fail=True), request_id="21")
        await check(ref, 21, 21)
        await trio.sleep(101)
        assert await write(ref, [1, 21, 1, 21]) == [22, 23, 22, 23]
        assert entities.snapshot().types[0].activations == 1


async def test_failed_listing_fails_no_request(autojump_clock, serve, faults):
    faults.errors["request_ids"] = [StoreUnavailable("db", "load", "down")]
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        assert await reads_for(faults, check(ref, 1, 30)) == 30
        await check(ref, 1, 70)
        assert await reads_for(faults, check(ref, 71, 80)) == 0
        assert entities.snapshot().store_errors == 1


async def test_full_filter_forgets_no_id(autojump_clock, serve, faults, started, monkeypatch):
    monkeypatch.setattr(_replies, "FILTER_CAPACITY", 100)
    kind, lines = started
    async with serve(kind) as entities:
        quiet, busy = entities.ref(kind, "quiet"), entities.ref(kind, "busy")
        await check(quiet, 1, 20)
        await check(busy, 1, 85)
        lines.clear()
        await check(quiet, 1, 20)
        assert await reads_for(faults, check(quiet, 21, 25)) == 0
        await check(busy, 1, 85)
    assert lines == lines_up_to(25)[20:]


async def test_ids_survive_a_restart_on_sqlite(tmp_path):
    for last in (20, 40):
        async with (
            open_test_system() as system,
            open_entities(system, Journal, store=f"sqlite:{tmp_path}/db") as entities,
        ):
            ref = entities.ref(Journal, "a")
            await check(ref, last - 19, last)
            await check(ref, 1, last)
            assert await read(entities, "a") == lines_up_to(last)
