"""Faults that the random programs of `test_model` have found, each reduced to a small program."""

from collections.abc import AsyncIterator

import pytest
import trio

from actors import Actor, AskCycle, Mailbox, MailboxFull, method
from tests.actors._systems import outcome_of


class Table(Actor):
    @method(exclusive=True)
    async def scan(self) -> AsyncIterator[int]:
        yield 1

    @method(exclusive=True)
    async def compact(self) -> None:
        pass

    @method(concurrent=2)
    async def get(self, seconds: float = 0) -> None:
        await trio.sleep(seconds)


@pytest.mark.parametrize(("how", "limit"), [("ask", 100), ("send", 2)])
async def test_a_wait_behind_a_barrier_is_also_a_wait_for_the_running_exclusive_method(actor_system, how, limit):
    left, right = [await actor_system.spawn(Table, mailbox=Mailbox(limit=limit)) for _ in range(2)]
    outcomes = []

    async def read_and_wait_for(own, other, request, delay):
        async with own.stream(Table.scan()) as rows:
            await anext(rows)
            await trio.sleep(delay)
            outcomes.append(await outcome_of(getattr(other, request), Table.get()))

    left.tell(Table.get(1))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(read_and_wait_for, left, right, "ask", 3)
        await trio.sleep(0.1)
        left.tell(Table.compact())
        left.tell(Table.compact())
        await trio.sleep(0.1)
        nursery.start_soon(read_and_wait_for, right, left, how, 0.1)
    assert [type(each) for each in outcomes] == [AskCycle, type(None)]


async def test_mailbox_full_counts_the_calls_that_wait_for_a_slot(actor_system):
    table = await actor_system.spawn(Table, mailbox=Mailbox(limit=3))
    for _ in range(5):
        table.tell(Table.get(1))
        await trio.sleep(0.1)
    with pytest.raises(MailboxFull, match="3 messages, limit 3"):
        table.tell(Table.get())
