"""In a shutdown, a timer runs while others rely on its actor, and cannot keep adding to their backlogs."""

import pytest
import trio
import trio.lowlevel

from actors import (
    Actor,
    Child,
    Mailbox,
    Request,
    handles,
    one_for_one,
    open_system,
)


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


class SlowParent(Parent):
    """Like `Parent`, but takes 0.05 s for each report."""

    @handles(tuple)
    async def report(self, items):
        await trio.sleep(0.05)
        self.reports.append(items)


async def forward(child, number):
    await child.send(number)


def recorder(finished):
    async def record(child, number):
        finished.append(number)

    return record


async def shut_down(start_child, delegate, backlog=50, *, parent_class=Parent, **options):
    """Shut down a parent with a backlog. Return its reports, and check that nothing is lost."""
    async with open_system() as system:
        parent = await system.spawn(parent_class, start_child, delegate, reports := [], **options)
        for number in range(backlog):
            await parent.send(number)
    assert (system.report.is_healthy(), system.report.annotations) == (True, ())
    return reports


@pytest.mark.parametrize("position", ["child", "supervised"])
@pytest.mark.parametrize("timer", ["send_every", "send_after"])
@pytest.mark.parametrize("how", ["tell", "send"])
async def test_flushes_arrive_while_the_parent_drains(autojump_clock, position, how, timer):
    async def collector(inbox, parent):
        rows = []
        getattr(inbox.context, timer)(0.45, "flush")
        async for message in inbox:
            if message != "flush":
                rows.append(message)
                continue
            if rows:
                parent.tell(tuple(rows)) if how == "tell" else await parent.send(tuple(rows))
            rows.clear()
            if timer == "send_after":
                inbox.context.send_after(0.45, "flush")

    async def start_child(context, parent):
        if position == "child":
            return await context.spawn(collector, parent)
        return await (await context.supervise(one_for_one())).start(Child(collector, parent))

    rows = [row for rows in await shut_down(start_child, forward) for row in rows]
    assert rows == list(range(49))  # The last row needs a later tick.


async def test_worker_that_reports_its_progress_finishes_every_job(autojump_clock):
    async def worker(inbox, parent):
        inbox.context.send_every(0.25, "report")
        async for message in inbox:
            if message == "report":
                await parent.send((len(finished),))
            else:
                finished.append(message)

    finished = []
    await shut_down(lambda context, me: context.spawn(worker, me), forward)
    assert finished == list(range(50))


@pytest.mark.parametrize("period", [0.95, 8.95])
@pytest.mark.parametrize(("kind", "how"), [("class", "send"), ("class", "tell"), ("function", "tell")])
async def test_long_backlog_gets_the_reports_of_a_child_in_use(autojump_clock, kind, how, period):
    async def worker(inbox, parent):
        inbox.context.send_every(period, "report")
        async for message in inbox:
            if message != "report":
                finished.append(message)
            else:
                parent.tell(()) if how == "tell" else await parent.send(())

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
async def test_timer_that_only_feeds_the_parent_ticks_once(autojump_clock, timer, backlog):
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
    assert finished[:backlog] == list(range(backlog))
    assert finished[backlog:] in ([], [-1, -2])


async def test_poller_adds_one_item_to_a_backlog_of_other_messages(autojump_clock):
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


async def test_other_timers_of_a_feeding_child_keep_running(autojump_clock):
    async def child(inbox, parent):
        inbox.context.send_every(0.2, "feed")
        inbox.context.send_every(0.9, "keepalive")
        async for message in inbox:
            parent.tell(-1) if message == "feed" else keepalives.append(trio.current_time())

    keepalives = []
    await shut_down(lambda context, me: context.spawn(child, me), recorder(finished := []))
    assert (len(keepalives), finished.count(-1)) == (5, 1)


async def test_rows_can_be_flushed_one_by_one(autojump_clock):
    async def collector(inbox, parent):
        rows = []
        inbox.context.send_every(0.45, "flush")
        async for message in inbox:
            if message != "flush":
                rows.append(message)
            while message == "flush" and rows:
                parent.tell((rows.pop(0),))

    reports = await shut_down(lambda context, me: context.spawn(collector, me), forward)
    assert reports == [(row,) for row in range(49)]


class ReportingWorker(Actor[int | str]):
    """Takes 0.08 s for each number, and calls `report` from a timer, without catching a refusal."""

    def __init__(self, period, report, finished):
        self.period, self.report, self.finished = period, report, finished

    async def started(self):
        self.context.send_every(self.period, "tick")

    @handles(int)
    async def work(self, number):
        await trio.sleep(0.08)
        self.finished.append(number)

    @handles(str)
    async def tick(self, _):
        await self.report()


async def test_worker_that_reports_often_gets_a_slow_backlog(autojump_clock):
    def start_child(context, parent):
        return context.spawn(ReportingWorker, 0.3, lambda: parent.send(()), finished)

    async def forward_slowly(child, number):
        await trio.sleep(2)
        await child.send(number)

    finished = []
    await shut_down(start_child, forward_slowly, 8, parent_class=SlowParent)
    assert finished == list(range(8))


async def test_poller_delivers_the_item_that_it_takes_and_takes_no_more(autojump_clock):
    def start_child(context, parent):
        return context.spawn(ReportingWorker, 0.3, lambda: parent.send((source.pop(),)), [])

    source = list(range(100))
    reports = await shut_down(start_child, recorder([]), parent_class=SlowParent)
    assert (reports, len(source)) == ([(99,)], 99)


async def heartbeat(inbox, parent, period):
    """Report from a timer, and return each number as a result."""
    inbox.context.send_every(period, "tick")
    async for message in inbox:
        parent.tell(() if message == "tick" else (message,))


async def test_reports_leave_a_final_write_in_its_share(autojump_clock):
    class Uploading(Parent):
        @handles(tuple)
        async def report(self, items):
            await trio.sleep(0 if items else 0.5)

        async def stopping(self, reason):
            await store.send("final write")

    class Store(Actor[str]):
        @handles(str)
        def save(self, row):
            saved.append(row)

    saved = []
    async with open_system() as system:
        supervisor = await system.supervise(one_for_one())
        store = await supervisor.start(Child(Store))
        arguments = lambda context, me: context.spawn(heartbeat, me, 0.95), forward, []
        parent = await supervisor.start(Child(Uploading, *arguments, shutdown=6))
        for number in range(50):
            parent.tell(number)
    assert (saved, system.report.is_healthy()) == (["final write"], True)


async def test_result_that_fails_among_reports_still_crashes_the_parent(autojump_clock):
    class Failing(Parent):
        @handles(tuple)
        def report(self, items):
            if items == (20,):
                raise ValueError("bad result")

    with pytest.RaisesGroup(ValueError, allow_unwrapped=True, flatten_subgroups=True):
        await shut_down(lambda context, me: context.spawn(heartbeat, me, 0.95), forward, parent_class=Failing)


class Batcher(Actor[int | str]):
    """Collects numbers in `unsent`, and sends them from a timer."""

    def __init__(self, parent, unsent):
        self.parent, self.unsent = parent, unsent

    async def started(self):
        self.context.send_every(0.45, "flush")

    @handles(int)
    def add(self, row):
        self.unsent.append(row)

    @handles(str)
    async def flush(self, _):
        await self.parent.send(tuple(self.unsent))
        self.unsent.clear()

    async def stopping(self, reason):
        await self.flush(None)


@pytest.mark.parametrize("parent_class", [Parent, SlowParent])
async def test_batcher_delivers_every_row_from_its_timer_and_its_hook(autojump_clock, parent_class):
    reports = await shut_down(lambda context, me: context.spawn(Batcher, me, []), forward, parent_class=parent_class)
    assert [row for rows in reports for row in rows] == list(range(50))


async def test_timer_that_refills_a_rate_limit_runs_for_the_backlog_of_the_parent(autojump_clock):
    async def limiter(inbox, parent):
        inbox.context.send_every(0.2, "refill")
        inbox.context.send_every(1, "report")
        async for message in inbox:
            permits.release() if message == "refill" else parent.tell(())

    async def limited(child, number):
        await permits.acquire()
        finished.append(number)

    permits, finished = trio.Semaphore(0), []
    await shut_down(lambda context, me: context.spawn(limiter, me), limited)
    assert (finished, trio.current_time()) == (list(range(50)), pytest.approx(10))


async def test_poller_that_is_behind_begins_no_further_poll(autojump_clock):
    async def poller(inbox):
        inbox.context.send_every(1, "poll")
        async for _ in inbox:
            polls.append(trio.current_time())
            await trio.sleep(5)

    polls = []
    async with open_system() as system:
        await system.spawn(poller)
        await trio.sleep(3)
    assert (polls, system.report.is_healthy()) == ([1], True)


async def test_backlog_from_one_child_keeps_the_timer_of_another_running(autojump_clock):
    async def reader(inbox, parent):
        for number in range(50):
            parent.tell(number)
        async for _ in inbox:
            pass

    async def collector(inbox, parent):
        rows = []
        inbox.context.send_every(0.45, "flush")
        async for message in inbox:
            if message != "flush":
                rows.append(message)
            elif rows:
                parent.tell(tuple(rows))
                rows.clear()

    async def start_child(context, parent):
        await context.spawn(reader, parent)
        return await context.spawn(collector, parent)

    reports = await shut_down(start_child, forward, 0)
    assert [row for rows in reports for row in rows] == list(range(49))


async def test_rows_that_are_queued_behind_a_flush_are_flushed_too(autojump_clock):
    async def collector(inbox, parent):
        rows = []
        inbox.context.send_every(0.35, "flush")
        async for message in inbox:
            if message != "flush":
                await trio.sleep(0.3)
                rows.append(message)
            while message == "flush" and rows:
                parent.tell((rows.pop(0),))

    async def forward_first(child, number):
        if number < 5:
            child.tell(number)

    reports = await shut_down(lambda context, me: context.spawn(collector, me), forward_first)
    assert reports == [(row,) for row in range(5)]


@pytest.mark.parametrize("route", ["directly", "through the parent"])
async def test_acknowledgments_of_a_third_actor_keep_a_poller_running_only_while_they_come(autojump_clock, route):
    async def poller(inbox, parent):
        inbox.context.send_every(0.05, "poll")
        async for message in inbox:
            if message == "poll":
                parent.tell(("item",))

    async def writer(inbox, acknowledgments):
        async for _ in inbox:
            acknowledgments.tell("written")

    class Importer(Actor[int | str | tuple]):
        async def started(self):
            me = self.context.ref
            self.source = await self.context.spawn(poller, me)
            self.sink = await self.context.spawn(writer, self.source if route == "directly" else me)

        @handles(str)
        def acknowledge(self, message):
            self.source.tell(message)

        @handles(tuple)
        def take(self, item):
            finished.append(item)

        @handles(int)
        async def store(self, number):
            await trio.sleep(0.1)
            self.sink.tell(number)
            finished.append(number)

    finished = []
    async with open_system() as system:
        ref = await system.spawn(Importer)
        for number in range(50):
            ref.tell(number)
    assert finished[:50] == list(range(50))
    assert (trio.current_time(), system.report.is_healthy()) == (pytest.approx(5, abs=0.1), True)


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
    async def tick(self, _):
        self.ticks += 1
        if self.waiting and self.ticks % 3 == 0:
            self.waiting.pop().set(None)
        await self.parent.send(-1)


@pytest.mark.parametrize("waits_for", ["a reply", "its end"])
async def test_timer_keeps_running_for_a_parent_that_waits(autojump_clock, waits_for):
    async def countdown(inbox, parent):
        inbox.context.send_every(0.2, "tick")
        for _ in range(5):
            await anext(aiter(inbox))

    async def wait(child, number):
        if number >= 0:
            await (child.ask(Permit()) if waits_for == "a reply" else child.wait_stopped())
            finished.append(number)

    finished, body = [], Limiter if waits_for == "a reply" else countdown
    await shut_down(lambda context, me: context.spawn(body, me), wait, backlog=5)
    assert finished == list(range(5))
    assert trio.current_time() < 5
