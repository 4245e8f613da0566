"""Faults that the random programs of `test_model` have found, each reduced to a small program."""

from collections.abc import AsyncIterator

import pytest
import trio

from actors import Actor, AskCycle, Child, Mailbox, MailboxFull, batched, method, one_for_all
from tests.actors._systems import Break, Crash, Recorder, outcome_of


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


class Crawler(Actor):
    @method(concurrent=2)
    async def crawl(self, message: object) -> object:
        await trio.sleep(1)
        return await self.context.ref.ask(message)

    @method(concurrent=2)
    async def fetch(self) -> str:
        return "page"

    @batched(10, linger=100, concurrent=2)
    async def fetch_all(self, urls: list[str]) -> list[str]:
        return ["page"] * len(urls)

    @method
    async def look_up(self, seconds: float = 0) -> str:
        await trio.sleep(seconds)
        return "page"


@pytest.mark.actor_system(unread_failures=Crash)
@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize("crash_at", [0.5, 1.5])
@pytest.mark.parametrize("message", [Crawler.look_up(), Crawler.fetch(), Crawler.fetch_all("url")], ids=repr)
async def test_a_call_that_asks_its_actor_ends_before_a_restart(actor_system, message, crash_at, is_full):
    children = Child(Recorder, [], name="sibling"), Child(Crawler, name="crawler", mailbox=Mailbox(limit=1))
    supervision = await actor_system.supervise(one_for_all(), *children)
    crawler = supervision.child("crawler", Crawler)

    async def disturb():
        await trio.sleep(0.1)
        await crawler.send(Crawler.look_up(2))
        if is_full:
            await crawler.send(Crawler.look_up())
        await trio.sleep_until(crash_at)
        supervision.child("sibling", Recorder).tell(Break())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(disturb)
        assert await crawler.ask(Crawler.crawl(message), timeout=3) == "page"
    await actor_system.wait_idle()
    assert crawler.generation == 2


async def test_an_ask_ends_normally_if_the_first_stream_opens_meanwhile(actor_system):
    crawler, table = await actor_system.spawn(Crawler), await actor_system.spawn(Table)

    async def read():
        await trio.sleep(1)
        async with table.stream(Table.scan()):
            await trio.sleep(2)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read)
        assert await crawler.ask(Crawler.look_up()) == "page"
        assert await crawler.ask(Crawler.look_up(2)) == "page"
