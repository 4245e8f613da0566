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


def recorder(finished):
    async def record(child, number):
        finished.append(number)

    return record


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


@pytest.mark.parametrize("period", [0.95, 8.95])
@pytest.mark.parametrize("kind", ["class", "function"])
async def test_reports_arrive_throughout_a_long_backlog(autojump_clock, kind, period):
    async def worker(inbox, parent):
        inbox.context.send_every(period, "report")
        async for message in inbox:
            await parent.send(()) if message == "report" else finished.append(message)

    async def dispatcher(inbox):
        child = await inbox.context.spawn(worker, inbox.context.ref)
        async for message in inbox:
            if message == ():
                reports.append(message)
            else:
                await trio.sleep(0.1)
                await child.send(message)

    finished, reports = [], []
    async with open_system() as system:
        arguments = (Parent, lambda context, me: context.spawn(worker, me), forward, reports)
        parent = await system.spawn(*(arguments if kind == "class" else [dispatcher]))
        for number in range(200):
            parent.tell(number)
    assert (finished, len(reports)) == (list(range(200)), 20 // period)
    assert system.report.is_healthy()


@pytest.mark.parametrize("backlog", [50, 150])
@pytest.mark.parametrize("timer", ["send_every", "send_after", "of the parent"])
async def test_timer_that_only_feeds_the_parent_adds_one_tick(autojump_clock, timer, backlog):
    async def feeder(inbox, parent):
        if timer != "of the parent":
            getattr(inbox.context, timer)(0.08, "tick")
        async for _ in inbox:
            if timer == "send_after":
                inbox.context.send_after(0.08, "tick")
            parent.tell(-1)
            parent.tell(-2)

    async def start_child(context, parent):
        child = await context.spawn(feeder, parent)
        if timer == "of the parent":
            context.send_every(0.08, "tick", to=child)

    await shut_down(start_child, recorder(finished := []), backlog)
    assert finished == [*range(backlog), -1, -2]


async def test_poller_does_not_add_to_a_backlog_of_other_messages(autojump_clock):
    class Importer(Parent):
        @handles(str)
        async def store(self, item):
            await trio.sleep(0.4)
            self.reports.append(item)

    async def poller(inbox, parent):
        inbox.context.send_every(0.5, "poll")
        async for _ in inbox:
            parent.tell("item")

    async with open_system() as system:
        parent = await system.spawn(Importer, lambda context, me: context.spawn(poller, me), recorder([]), items := [])
        for number in range(180):
            parent.tell(number)
    assert (items, system.report.is_healthy()) == (["item"], True)


async def test_reports_do_not_keep_displacing_the_backlog(autojump_clock):
    async def reporter(inbox, parent):
        inbox.context.send_every(0.03, "report")
        async for _ in inbox:
            parent.tell(())

    finished, mailbox = [], Mailbox(20, "drop_oldest")
    async with open_system() as system:
        arguments = lambda context, me: context.spawn(reporter, me), recorder(finished), []
        parent = await system.spawn(Parent, *arguments, mailbox=mailbox)
        for number in range(20):
            parent.tell(number)
    assert finished == list(range(20))


async def test_acknowledgments_do_not_resume_a_poller(autojump_clock):
    async def poller(inbox, parent):
        inbox.context.send_every(0.05, "poll")
        async for message in inbox:
            if message == "poll":
                parent.tell(len(taken))
                taken.append(len(taken))
            else:
                acknowledged.append(message)

    taken, acknowledged = [], []
    async with open_system() as system:
        await system.spawn(Parent, lambda context, me: context.spawn(poller, me), forward, [])
        await trio.sleep(16.02)
        before = len(taken)
    assert acknowledged == taken == list(range(before + 1))
    assert system.report.is_healthy()


async def test_other_timers_of_a_feeding_child_keep_running(autojump_clock):
    async def child(inbox, parent):
        inbox.context.send_every(0.2, "feed")
        inbox.context.send_every(0.9, "keepalive")
        async for message in inbox:
            parent.tell(-1) if message == "feed" else keepalives.append(trio.current_time())

    keepalives = []
    await shut_down(lambda context, me: context.spawn(child, me), recorder(finished := []))
    assert (len(keepalives), finished.count(-1)) == (5, 1)


async def test_tick_that_reports_its_own_work_keeps_running(autojump_clock):
    async def uploader(inbox, parent):
        inbox.context.send_every(0.23, "tick")
        async for _ in inbox:
            if files:
                parent.tell((files.pop(0),))

    files = list(range(15))
    reports = await shut_down(lambda context, me: context.spawn(uploader, me), recorder([]))
    assert reports == [(file,) for file in range(15)]


async def test_rows_that_are_queued_behind_a_flush_are_flushed_too(autojump_clock):
    async def collector(inbox, parent):
        rows = []
        inbox.context.send_every(0.35, "flush")
        async for message in inbox:
            if message != "flush":
                await trio.sleep(0.3)
                rows.append(message)
            while message == "flush" and rows:
                parent.tell(100 + rows.pop(0))

    async def forward_first(child, number):
        child.tell(number) if number < 5 else finished.append(number)

    finished = []
    await shut_down(lambda context, me: context.spawn(collector, me), forward_first)
    assert finished[-5:] == [100, 101, 102, 103, 104]


class Permit(Request[None]):
    pass


class Limiter(Actor[Permit | str]):
    """Feeds its parent at each tick, and grants a permit at every third."""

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
        self.parent.tell(-1)
        self.ticks += 1
        if self.waiting and self.ticks % 3 == 0:
            self.waiting.pop().set(None)


@pytest.mark.parametrize("waits_for", ["a reply", "its end"])
async def test_timer_keeps_running_for_a_parent_that_waits(autojump_clock, waits_for):
    async def countdown(inbox, parent):
        inbox.context.send_every(0.2, "tick")
        for _ in range(5):
            await anext(aiter(inbox))
            parent.tell(-1)

    async def wait(child, number):
        if number >= 0:
            await (child.ask(Permit()) if waits_for == "a reply" else child.wait_stopped())
            finished.append(number)

    finished, body = [], Limiter if waits_for == "a reply" else countdown
    await shut_down(lambda context, me: context.spawn(body, me), wait, backlog=5)
    assert finished == list(range(5))
    assert trio.current_time() < 5
