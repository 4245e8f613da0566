"""Deadlock detection among calls and the readers of streams."""

from collections.abc import AsyncIterator
from functools import partial

import pytest
import trio

from actors import Actor, ActorError, AskCycle, Mailbox, MailboxFull, WouldDeadlock, method

from ._runs import on_both_clocks, read_all


class Table(Actor):
    @method
    async def keys(self) -> AsyncIterator[int]:
        for key in range(3):
            yield key

    @method(concurrent=2)
    async def follow(self) -> AsyncIterator[int]:
        for key in range(3):
            yield key

    @method(concurrent=2, raises=ActorError)
    async def call(self, work: object) -> object:
        return await work()

    @method(raises=ActorError)
    async def do(self, work: object) -> object:
        return await work()

    @method(exclusive=True)
    def rebuild(self) -> None: ...

    @method
    def get(self) -> str:
        return "value"


async def nothing():
    return "done"


@on_both_clocks
async def test_the_reader_of_a_plain_stream_cannot_wait_for_its_actor(system):
    table, other = await system.spawn(Table, mailbox=Mailbox(1)), await system.spawn(Table)

    async def fill():
        for _ in range(3):
            await table.send(Table.get())

    async def in_nursery():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(table.ask, Table.get())

    routes = (
        lambda: table.ask(Table.get()),
        lambda: read_all(table.stream(Table.follow())),
        lambda: other.ask(Table.do(lambda: table.ask(Table.get()))),
        lambda: other.ask(Table.call(lambda: table.ask(Table.get()))),
        in_nursery,
        fill,
    )
    for route in routes:
        async with table.stream(Table.keys()) as keys:
            assert await anext(keys) == 0
            with pytest.RaisesGroup(pytest.RaisesExc(AskCycle, match="keys .* concurrent="), allow_unwrapped=True):
                await route()
            assert [key async for key in keys] == [1, 2]


@on_both_clocks
async def test_a_reader_cannot_ask_an_actor_that_already_waits_for_its_stream(system):
    table, other = await system.spawn(Table), await system.spawn(Table)
    async with table.stream(Table.keys()) as keys:
        other.tell(Table.do(lambda: table.ask(Table.get())))
        await trio.sleep(0.01)
        with pytest.raises(AskCycle):
            await other.ask(Table.get())
        assert [key async for key in keys] == [0, 1, 2]


@on_both_clocks
async def test_a_request_that_is_ahead_of_a_stream_is_no_deadlock(system):
    table, other = await system.spawn(Table), await system.spawn(Table)
    other.tell(Table.do(lambda: table.ask(Table.do(partial(trio.sleep, 0.05)))))
    await trio.sleep(0.01)
    async with table.stream(Table.keys()) as keys:
        assert await other.ask(Table.get()) == "value"
        assert [key async for key in keys] == [0, 1, 2]


@on_both_clocks
async def test_the_tasks_of_a_nursery_around_the_loop_may_ask(system):
    table = await system.spawn(Table)
    async with table.stream(Table.keys()) as keys, trio.open_nursery() as nursery:
        async for _ in keys:
            nursery.start_soon(table.ask, Table.get())
            await trio.sleep(0.001)
    assert await table.ask(Table.get()) == "value"


@on_both_clocks
async def test_a_stream_that_is_handed_to_another_task_belongs_to_that_one(system):
    table = await system.spawn(Table)
    async with table.stream(Table.keys()) as keys, trio.open_nursery() as nursery:

        async def read(task_status):
            await anext(keys)
            task_status.started()
            with pytest.raises(AskCycle):
                await table.ask(Table.get())
            assert [key async for key in keys] == [1, 2]

        await nursery.start(read)
        assert await table.ask(Table.get()) == "value"


@on_both_clocks
async def test_two_readers_that_wait_for_each_others_actor_do_not_hang(system):
    tables, outcomes = [await system.spawn(Table), await system.spawn(Table)], []

    async def read(first, second):
        async with first.stream(Table.keys()) as keys:
            await anext(keys)
            await trio.sleep(0.01)
            try:
                outcomes.append(await read_all(second.stream(Table.keys())))
            except AskCycle:
                outcomes.append("cycle")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read, *tables)
        nursery.start_soon(read, *reversed(tables))
    assert outcomes == ["cycle", [0, 1, 2]]


@on_both_clocks
async def test_a_generator_cannot_ask_the_actor_that_reads_it(system):
    class Asking(Actor):
        @method(concurrent=1, raises=AskCycle)
        async def items(self) -> AsyncIterator[str]:
            await trio.sleep(0.001)
            yield await self.context.sender.ask(Table.get())

    source, reader = await system.spawn(Asking), await system.spawn(Table)
    with pytest.raises(AskCycle):
        await reader.ask(Table.do(lambda: read_all(source.stream(Asking.items()))))


@on_both_clocks
async def test_the_reader_of_a_concurrent_stream_may_ask_all_but_an_exclusive_method(system):
    table = await system.spawn(Table)
    async with table.stream(Table.follow()) as keys:
        async for _ in keys:
            assert await table.ask(Table.get()) == "value"
            assert await table.ask(Table.call(nothing)) == "done"
            assert await read_all(table.stream(Table.follow())) == [0, 1, 2]
            with pytest.raises(AskCycle, match="exclusive"):
                await table.ask(Table.rebuild())


@on_both_clocks
async def test_a_reader_cannot_wait_behind_a_barrier_that_waits_for_its_stream(system):
    for pause in None, 0.01:  # The barrier is still in the mailbox, or waits already.
        table = await system.spawn(Table)
        async with table.stream(Table.follow()) as keys:
            await anext(keys)
            table.tell(Table.rebuild())
            if pause:
                await trio.sleep(pause)
            with pytest.raises(AskCycle):
                await read_all(table.stream(Table.follow()))
            with pytest.raises(AskCycle):
                await table.ask(Table.call(nothing))
            assert await table.ask(Table.get()) == "value"


@on_both_clocks
async def test_only_the_last_of_the_readers_of_all_slots_is_refused_another(system):
    table, outcomes = await system.spawn(Table), []

    async def read():
        async with table.stream(Table.follow()) as keys:
            await anext(keys)
            await trio.sleep(0.01)
            try:
                outcomes.append(await read_all(table.stream(Table.follow())))
            except AskCycle:
                outcomes.append("cycle")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read)
        nursery.start_soon(read)
    assert outcomes == ["cycle", [0, 1, 2]]


@on_both_clocks
async def test_a_reader_cannot_wait_for_the_stop_of_its_actor(system):
    for request in Table.keys, Table.follow:
        table = await system.spawn(Table)
        async with table.stream(request()) as keys:
            await anext(keys)
            with pytest.raises(WouldDeadlock):
                await table.drain()
            assert [key async for key in keys] == [1, 2]
        assert (await table.wait_stopped()).kind == "drained"


@on_both_clocks
async def test_a_call_may_ask_other_methods_but_not_its_own_or_an_exclusive_one(system):
    table = await system.spawn(Table)
    assert await table.ask(Table.call(lambda: table.ask(Table.do(nothing)))) == "done"
    for message in Table.call(nothing), Table.rebuild():
        with pytest.raises(AskCycle):
            await table.ask(Table.call(lambda message=message: table.ask(message)))
    for wait in table.stop, system.wait_idle:
        with pytest.raises(WouldDeadlock):
            await table.ask(Table.call(wait))


@on_both_clocks
async def test_a_call_cannot_ask_the_actor_that_waits_for_it(system):
    table, caller = await system.spawn(Table), await system.spawn(Table)
    with pytest.raises(AskCycle) as cycle:
        await caller.ask(Table.do(lambda: table.ask(Table.call(lambda: caller.ask(Table.get())))))
    assert cycle.value.path == (table.path, caller.path, table.path)


@on_both_clocks
async def test_an_actor_cannot_wait_for_a_slot_if_all_calls_wait_for_it(system):
    for calls, is_cycle in (1, False), (2, True):
        table, caller = await system.spawn(Table), await system.spawn(Table)

        async def work(calls=calls, table=table, caller=caller):
            for _ in range(calls):
                table.tell(Table.call(lambda: caller.ask(Table.get())))
            await trio.sleep(0.01)
            try:
                return await table.ask(Table.call(nothing))
            except AskCycle:
                return "cycle"

        assert await caller.ask(Table.do(work)) == ("cycle" if is_cycle else "done")


@on_both_clocks
async def test_calls_that_all_send_to_their_own_full_queue_get_mailbox_full(system):
    table, errors = await system.spawn(Table, mailbox=Mailbox(1)), []

    async def flood():
        await trio.sleep(0.01)
        try:
            for _ in range(10):
                await table.send(Table.call(nothing))
        except MailboxFull as error:
            errors.append(error)

    for _ in range(2):
        await table.send(Table.call(flood))
    await system.wait_idle()
    assert len(errors) == 1
