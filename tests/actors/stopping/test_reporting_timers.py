"""A busy parent accepts what its child sends from a timer in a shutdown, and the timer cannot extend its backlog."""

from __future__ import annotations

import pytest
import trio

from actors import Actor, Child, Mailbox, Request, handles, one_for_one, open_system


class Parent(Actor[int | tuple]):
    """Takes 0.1 s for each number, and passes it to `delegate` with its child. Collects the tuples in `reports`."""

    def __init__(self, start_child, delegate, reports):
        self.start_child, self.delegate, self.reports = start_child, delegate, reports

    async def started(self):
        self.child = await self.start_child(self.context, self.context.ref)

    @handles(int)
    async def work(self, number):
        await trio.sleep(0.1)
        await self.delegate(self.child, number)

    @handles(tuple)
    def report(self, items):
        self.reports.append(items)


async def forward(child, number):
    await child.send(number)


async def ignore(child, number):
    pass


async def shut_down(start_child, delegate, backlog=50, **options):
    """Shut down a parent with a backlog. Return its reports, and check that nothing was dropped."""
    async with open_system() as system:
        parent = await system.spawn(Parent, start_child, delegate, reports := [], **options)
        for number in range(backlog):
            await parent.send(number)
    assert system.report.is_healthy()
    assert "dropped" not in str(system.report)
    return reports


@pytest.mark.parametrize("position", ["child", "supervised"])
@pytest.mark.parametrize("how", ["tell", "send"])
@pytest.mark.parametrize("timer", ["send_every", "send_after"])
async def test_flushes_arrive_while_the_parent_drains(autojump_clock, position, how, timer):
    async def collector(inbox, parent):
        rows = []
        getattr(inbox.context, timer)(0.45, "flush")
        async for message in inbox:
            if message != "flush":
                rows.append(message)
                continue
            parent.tell(tuple(rows)) if how == "tell" else await parent.send(tuple(rows))
            rows.clear()
            if timer == "send_after":
                inbox.context.send_after(0.45, "flush")

    async def start_child(context, parent):
        if position == "child":
            return await context.spawn(collector, parent)
        return await (await context.supervise(one_for_one())).start(Child(collector, parent))

    reports = await shut_down(start_child, forward)
    assert [row for rows in reports for row in rows] == list(range(49))  # The last row follows the last tick.


@pytest.mark.parametrize("limit", [5, 1000])
async def test_worker_that_reports_its_progress_finishes_every_job(autojump_clock, limit):
    async def worker(inbox, parent):
        inbox.context.send_every(0.25, "report")
        async for message in inbox:
            if message == "report":
                await parent.send((len(finished),))
            else:
                finished.append(message)

    finished = []
    await shut_down(lambda context, me: context.spawn(worker, me), forward, mailbox=Mailbox(limit))
    assert finished == list(range(50))


@pytest.mark.parametrize("timer", ["send_every", "send_after", "of the parent"])
async def test_timer_that_only_feeds_the_parent_adds_one_tick(autojump_clock, timer):
    async def feeder(inbox, parent):
        if timer != "of the parent":
            getattr(inbox.context, timer)(0.08, "tick")
        async for _ in inbox:
            if timer == "send_after":
                inbox.context.send_after(0.08, "tick")
            parent.tell((1,))
            parent.tell((2,))

    async def start_child(context, parent):
        child = await context.spawn(feeder, parent)
        if timer == "of the parent":
            context.send_every(0.08, "tick", to=child)

    assert await shut_down(start_child, ignore) == [(1,), (2,)]


async def test_other_timers_of_a_reporting_child_keep_running(autojump_clock):
    async def child(inbox, parent):
        inbox.context.send_every(0.2, "report")
        inbox.context.send_every(0.9, "keepalive")
        async for message in inbox:
            parent.tell(()) if message == "report" else keepalives.append(trio.current_time())

    keepalives = []
    assert await shut_down(lambda context, me: context.spawn(child, me), ignore) == [()]
    assert len(keepalives) == 5


async def test_rows_that_are_queued_behind_a_flush_are_flushed_too(autojump_clock):
    async def collector(inbox, parent):
        rows = []
        inbox.context.send_every(0.35, "flush")
        async for message in inbox:
            if message == "flush":
                parent.tell(tuple(rows))
                rows.clear()
            else:
                await trio.sleep(0.3)
                rows.append(message)

    async def forward_first(child, number):
        if number < 5:
            child.tell(number)

    reports = await shut_down(lambda context, me: context.spawn(collector, me), forward_first)
    assert [row for rows in reports for row in rows] == list(range(5))


class Permit(Request[None]):
    pass


class Limiter(Actor[Permit | str]):
    """Reports at each tick, and grants a permit at every third."""

    def __init__(self, parent):
        self.parent, self.waiting, self.ticks = parent, [], 0

    async def started(self):
        self.context.send_every(0.1, "tick")

    @handles(Permit)
    def request(self, message):
        self.waiting.append(later := self.context.later(message))
        return later

    @handles(str)
    def tick(self, _):
        self.parent.tell(())
        self.ticks += 1
        if self.waiting and self.ticks % 3 == 0:
            self.waiting.pop().set(None)


@pytest.mark.parametrize("waits_for", ["a reply", "its end"])
async def test_timer_keeps_running_for_a_parent_that_waits(autojump_clock, waits_for):
    async def countdown(inbox, parent):
        inbox.context.send_every(0.2, "tick")
        for left in reversed(range(5)):
            await anext(aiter(inbox))
            parent.tell((left,))

    async def wait(child, number):
        await (child.ask(Permit()) if waits_for == "a reply" else child.wait_stopped())
        finished.append(number)

    finished, body = [], Limiter if waits_for == "a reply" else countdown
    await shut_down(lambda context, me: context.spawn(body, me), wait, backlog=5)
    assert finished == list(range(5))
    assert trio.current_time() < 3
