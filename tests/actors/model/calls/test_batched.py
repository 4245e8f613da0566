"""Batched methods of a local actor."""

import traceback

import numpy
import pytest
import trio

from actors import Actor, ActorCrashed, Child, Mailbox, batched, method, one_for_one, open_system

from ._runs import on_both_clocks


class Writer(Actor):
    def __init__(self, events: list) -> None:
        self.events = events

    @batched(4, raises=OSError)
    def double(self, numbers: list[int]) -> list[int | Exception]:
        self.events.append(numbers)
        if 13 in numbers:
            raise OSError("a bad item")
        return [KeyError(number) if number < 0 else 2 * number for number in numbers]

    @batched(4, linger=10)
    async def write(self, rows: list[int]) -> None:
        self.events.append((rows, trio.current_time()))

    @batched(4, linger=10, concurrent=2)
    async def upload(self, rows: list[int]) -> None:
        self.events.append((rows, trio.current_time()))
        await trio.sleep(1)

    @batched(4)
    def answer(self, results: list[object]):
        return results[0]

    @method
    def note(self) -> None:
        self.events.append("note")


async def ask_all(ref, messages):
    outcomes = [None] * len(messages)

    async def ask(index):
        try:
            outcomes[index] = await ref.ask(messages[index])
        except Exception as error:
            outcomes[index] = type(error)

    async with trio.open_nursery() as nursery:
        for index in range(len(messages)):
            nursery.start_soon(ask, index)
    return outcomes


@on_both_clocks
async def test_callers_that_ask_at_once_share_batches_and_get_their_own_results(system):
    writer = await system.spawn(Writer, events := [])
    assert await ask_all(writer, [Writer.double(n) for n in (1, -2, 3, 4, 5, 6)]) == [2, KeyError, 6, 8, 10, 12]
    assert list(map(len, events)) == [4, 2]
    assert await writer.ask(Writer.double(7)) == 14


@on_both_clocks
async def test_another_message_ends_a_batch_so_that_the_order_is_kept(system):
    writer = await system.spawn(Writer, events := [])
    for message in Writer.double(1), Writer.double(2), Writer.note(), Writer.double(3):
        writer.tell(message)
    await system.wait_idle()
    assert events == [[1, 2], "note", [3]]


@pytest.mark.parametrize("request_", [Writer.write, Writer.upload])
@pytest.mark.parametrize("limit", [1, 1000])
async def test_a_batch_lingers_from_its_first_item_until_it_is_full(actor_system, request_, limit):
    writer, began = await actor_system.spawn(Writer, events := [], mailbox=Mailbox(limit)), trio.current_time()
    for row in range(6):
        await writer.send(request_(row))
        await trio.sleep(1)
    await actor_system.wait_idle()
    assert [(rows, round(at - began)) for rows, at in events] == [([0, 1, 2, 3], 3), ([4, 5], 14)]


@on_both_clocks
async def test_an_ask_does_not_pass_a_lingering_batch(system):
    writer = await system.spawn(Writer, events := [])
    writer.tell(Writer.write(1))
    await trio.sleep(0.01)
    await writer.ask(Writer.note(), timeout=5)
    assert (events[0][0], events[1]) == ([1], "note")


@pytest.mark.parametrize("request_", [Writer.write, Writer.upload])
@pytest.mark.parametrize("ending", ["drain", "shutdown"])
async def test_a_drain_or_a_shutdown_ends_the_linger(autojump_clock, request_, ending):
    async with open_system() as system:
        writer = await system.spawn(Writer, events := [])
        writer.tell(request_(1))
        await trio.sleep(1)
        if ending == "drain":
            await writer.drain()
    assert [(rows, round(at)) for rows, at in events] == [([1], 1)]


async def test_a_concurrent_batch_is_filled_although_other_messages_come_between(actor_system):
    writer = await actor_system.spawn(Writer, events := [])
    for row in range(8):
        writer.tell(Writer.upload(row))
        writer.tell(Writer.note())
    await actor_system.wait_idle()
    assert [event[0] for event in events if event != "note"] == [[0, 1, 2, 3], [4, 5, 6, 7]]


@pytest.mark.parametrize("request_", [Writer.write, Writer.upload])
async def test_a_caller_that_leaves_during_the_linger_is_left_out(actor_system, request_):
    writer = await actor_system.spawn(Writer, events := [])
    with pytest.raises(trio.TooSlowError):
        await writer.ask(request_(1), timeout=1)
    await writer.ask(request_(2))
    assert [rows for rows, _ in events] == [[2]]


@on_both_clocks
async def test_a_declared_exception_reaches_every_caller_and_loses_the_told_items(system):
    writer = await system.spawn(Writer, [])
    assert await ask_all(writer, [Writer.double(12), Writer.double(13)]) == [OSError, OSError]
    assert not system.dead_letters.recent
    for number in 12, 13:
        writer.tell(Writer.double(number))
    await system.wait_idle()
    assert [(each.message.numbers, each.reason) for each in system.dead_letters.recent] == [
        (12, "crashed"),
        (13, "crashed"),
    ]


@on_both_clocks
async def test_only_a_sequence_of_the_right_length_is_a_result(system):
    for result in (7,), numpy.array([7]), range(7, 8):
        assert await (await system.spawn(Writer, [])).ask(Writer.answer(result)) == 7
    for result, got in ([1, 2], "list of 2"), ("a", "str"), ({1: 2}, "dict"), ({1}, "set"), (5, "int"):
        writer = await (await system.supervise(one_for_one())).start(Child(Writer, []))
        with pytest.raises(ActorCrashed) as crash:
            await writer.ask(Writer.answer(result))
        assert f"each of its 1 items, or None (got {got})" in str(crash.value.cause)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_crash_during_the_linger_keeps_the_items_for_the_next_instance(autojump_clock):
    class Fragile(Writer):
        async def started(self) -> None:
            if self.context.ref.generation == 1:
                self.context.start_soon(self.crash)

        async def crash(self) -> None:
            await trio.sleep(1)
            raise ValueError

    async with open_system() as system:
        writer = await (await system.supervise(one_for_one())).start(Child(Fragile, events := []))
        assert await ask_all(writer, [Writer.write(1), Writer.write(1)]) == [None, None]
    assert [rows for rows, _ in events] == [[1, 1]]


async def test_the_traceback_of_a_failed_batch_has_no_frames_of_other_callers(actor_system):
    writer, tracebacks = await actor_system.spawn(Writer, events := []), []

    async def caller():
        with pytest.raises(OSError, match="a bad item") as raised:
            await writer.ask(Writer.double(13))
        tracebacks.append([frame.name for frame in traceback.extract_tb(raised.tb)])

    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(caller)
    assert events == [[13] * 4]
    assert [(names.count("caller"), names[-1]) for names in tracebacks] == [(1, "double")] * 4
