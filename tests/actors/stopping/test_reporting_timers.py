"""A busy parent accepts what its child sends from a timer in a shutdown, and the timer cannot extend its backlog."""

from __future__ import annotations

import re
from contextlib import suppress

import pytest
import trio
import trio.lowlevel

from actors import (
    Actor,
    ActorStopped,
    Child,
    Group,
    Mailbox,
    Request,
    coalesce,
    drop_stale,
    handles,
    method,
    one_for_one,
    open_system,
)
from lifecycle import Budget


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


async def shut_down(start_child, delegate, backlog=50, *, parent_class=Parent, drops=False, **options):
    """Shut down a parent with a backlog. Return its reports, and check whether the shutdown has dropped messages."""
    async with open_system() as system:
        parent = await system.spawn(parent_class, start_child, delegate, reports := [], **options)
        for number in range(backlog):
            await parent.send(number)
    assert system.report.is_healthy()
    assert ("dropped" in str(system.report)) == drops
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


@pytest.mark.parametrize("parent_class", [Parent, SlowParent])
async def test_first_report_of_a_subclass_needs_a_def_handler_for_its_base(autojump_clock, parent_class):
    class Progress(tuple):
        pass

    async def worker(inbox, parent):
        inbox.context.send_every(0.95, "report")
        async for message in inbox:
            if message == "report":
                parent.tell(Progress())

    options = {"parent_class": parent_class, "drops": parent_class is SlowParent}
    reports = await shut_down(lambda context, me: context.spawn(worker, me), forward, **options)
    assert len(reports) == (5 if parent_class is Parent else 0)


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
async def test_long_backlog_gets_only_the_reports_that_cannot_be_dropped(autojump_clock, kind, how, period):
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
    assert (finished, len(reports)) == (list(range(200)), 20 // period if how == "send" else 0)
    assert system.report.is_healthy()


@pytest.mark.parametrize("backlog", [50, 150])
@pytest.mark.parametrize("timer", ["send_every", "send_after", "of the parent"])
async def test_timer_that_only_feeds_the_parent_adds_nothing(autojump_clock, timer, backlog):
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

    await shut_down(start_child, recorder(finished := []), backlog, drops=True)
    assert finished == list(range(backlog))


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
    assert (items, system.report.is_healthy()) == ([], True)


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


async def test_acknowledgments_give_a_poller_no_credit(autojump_clock):
    class Acknowledging(Parent):
        @handles(tuple)
        def report(self, items):
            self.reports.append(items)
            self.child.tell("acknowledged")

    async def poller(inbox, parent):
        inbox.context.send_every(0.05, "poll")
        async for message in inbox:
            if message == "poll":
                parent.tell(("item",))

    async def expander(inbox, parent):
        async for _ in inbox:
            for number in range(2, 20):  # These keep the parent busy after it has acknowledged the first item.
                parent.tell(number)

    async def start_child(context, parent):
        children.extend([await context.spawn(poller, parent), await context.spawn(expander, parent)])
        return children[0]

    async def forward_first_two(child, number):
        if number < 2:
            children[number].tell(number)

    children = []
    assert await shut_down(start_child, forward_first_two, 5, parent_class=Acknowledging, drops=True) == [("item",)]


async def test_other_timers_of_a_feeding_child_keep_running(autojump_clock):
    async def child(inbox, parent):
        inbox.context.send_every(0.2, "feed")
        inbox.context.send_every(0.9, "keepalive")
        async for message in inbox:
            parent.tell(-1) if message == "feed" else keepalives.append(trio.current_time())

    keepalives = []
    await shut_down(lambda context, me: context.spawn(child, me), recorder(finished := []), drops=True)
    assert (len(keepalives), finished.count(-1)) == (5, 0)


@pytest.mark.parametrize("how", ["tell", "send"])
async def test_tick_does_its_other_work_although_its_report_is_refused(autojump_clock, how):
    async def limiter(inbox, parent):
        inbox.context.send_every(0.2, "refill")
        async for _ in inbox:
            permits.release()
            with suppress(ActorStopped):
                parent.tell(()) if how == "tell" else await parent.send(())

    async def limited(child, number):
        await permits.acquire()
        finished.append(number)

    permits, finished = trio.Semaphore(0), []
    await shut_down(
        lambda context, me: context.spawn(limiter, me), limited, parent_class=SlowParent, drops=how == "tell"
    )
    assert finished == list(range(50))
    assert trio.current_time() == pytest.approx(10)


@pytest.mark.parametrize("limit", [10, 1000])
async def test_poller_that_uses_send_leaves_its_items_in_the_source(autojump_clock, limit):
    async def poller(inbox, parent):
        inbox.context.send_every(0.25, "poll")
        async for _ in inbox:
            with suppress(ActorStopped):
                while source:
                    await parent.send(source[0])
                    del source[0]

    source, finished = list(range(10, 400)), []
    await shut_down(lambda context, me: context.spawn(poller, me), recorder(finished), 10, mailbox=Mailbox(limit))
    assert (finished, source) == (list(range(10)), list(range(10, 400)))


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


class Status(Request[None]):
    pass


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


async def test_ask_does_not_make_the_child_wait_behind_the_backlog(autojump_clock):
    class Answering(Parent):
        @handles(Status)
        def status(self, message):
            pass

    def start_child(context, parent):
        return context.spawn(ReportingWorker, 1, lambda: parent.ask(Status()), finished)

    finished = []
    await shut_down(start_child, forward, 200, parent_class=Answering, drops=True)
    assert finished == list(range(200))
    assert trio.current_time() < 20.2


async def test_worker_outlives_a_refused_report(autojump_clock, caplog):
    def start_child(context, parent):
        return context.spawn(ReportingWorker, 0.3, lambda: parent.send(()), finished)

    async def forward_slowly(child, number):
        await trio.sleep(2)
        await child.send(number)

    finished = []
    await shut_down(start_child, forward_slowly, 8, parent_class=SlowParent, drops=True)
    assert finished == list(range(8))
    assert "crashed" not in caplog.text
    (warning,) = (text for text in caplog.messages if "did not finish all accepted work" in text)
    assert "ReportingWorker-1 was paused" in warning
    assert "needs=[context.ref], and flush in its stopping hook" in warning


async def test_poller_that_does_not_catch_the_refusal_takes_no_more_items(autojump_clock):
    def start_child(context, parent):
        return context.spawn(ReportingWorker, 0.3, lambda: parent.send((source.pop(),)), [])

    source = list(range(100))
    reports = await shut_down(start_child, recorder([]), parent_class=SlowParent, drops=True)
    assert (reports, len(source)) == ([], 99)


async def test_supervised_poller_loses_no_more_items_than_its_restart_limit(autojump_clock):
    async def start_child(context, parent):
        poller = Child(ReportingWorker, 0.3, lambda: parent.send((source.pop(),)), [])
        await context.supervise(one_for_one(max_restarts=3), poller)

    source, finished = list(range(100)), []
    await shut_down(start_child, recorder(finished), parent_class=SlowParent, drops=True)
    assert (len(source), finished) == (96, list(range(50)))


async def heartbeat(inbox, parent, period):
    """Report from a timer, and return each number as a result."""
    inbox.context.send_every(period, "tick")
    async for message in inbox:
        parent.tell(() if message == "tick" else (message,))


@pytest.mark.parametrize("mailbox", [Mailbox(), Mailbox(policy=drop_stale(100))], ids=["default", "drop_stale"])
async def test_slow_reports_leave_time_for_the_stopping_hook(autojump_clock, mailbox):
    class Checkpointing(Parent):
        @handles(tuple)
        def report(self, items):
            if not items:
                uploader.tell(Status())

        async def stopping(self, reason):
            await trio.sleep(5)
            self.reports.append("saved")

    class Uploader(Actor[Status]):
        @handles(Status)
        async def upload(self, message):
            await trio.sleep(2)

    async with open_system() as system:
        uploader = await system.spawn(Uploader)
        arguments = lambda context, me: context.spawn(heartbeat, me, 0.95), forward, (reports := [])
        parent = await system.spawn(Checkpointing, *arguments, mailbox=mailbox)
        for number in range(160):
            parent.tell(number)
    assert (reports, system.report.is_healthy()) == (["saved"], True)
    assert trio.current_time() == pytest.approx(21)


async def test_report_that_would_wait_forever_is_refused(autojump_clock):
    class Retrying(Parent):
        @handles(tuple)
        async def report(self, items):
            if not items:
                await trio.sleep_forever()
            self.reports.append(items)

    options = {"parent_class": Retrying, "drops": True}
    reports = await shut_down(lambda context, me: context.spawn(heartbeat, me, 0.95), forward, **options)
    assert reports == [(number,) for number in range(50)]
    assert trio.current_time() == pytest.approx(5)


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


async def test_report_that_fails_loses_no_result_behind_it(autojump_clock, caplog):
    class Posting(Parent):
        @handles(tuple)
        def report(self, items):
            if not items:
                raise ConnectionError("the metrics server has stopped")
            self.reports.append(items)

    reports = await shut_down(lambda context, me: context.spawn(heartbeat, me, 0.95), forward, parent_class=Posting)
    assert reports == [(number,) for number in range(50)]
    assert [type(record.exc_info[1]) for record in caplog.records if record.exc_info] == [ConnectionError] * 5


async def test_result_that_fails_among_reports_still_crashes_the_parent(autojump_clock):
    class Failing(Parent):
        @handles(tuple)
        def report(self, items):
            if items == (20,):
                raise ValueError("bad result")

    with pytest.RaisesGroup(ValueError, allow_unwrapped=True, flatten_subgroups=True):
        await shut_down(lambda context, me: context.spawn(heartbeat, me, 0.95), forward, parent_class=Failing)


async def test_report_does_not_replace_a_message_in_a_coalescing_mailbox(autojump_clock):
    async def worker(inbox, parent):
        inbox.context.send_every(0.95, "tick")
        async for message in inbox:
            if message in ("tick", 0):
                parent.tell((message,))

    mailbox = Mailbox(policy=coalesce(lambda message: message if isinstance(message, int) else "status"))
    reports = await shut_down(lambda context, me: context.spawn(worker, me), forward, 160, drops=True, mailbox=mailbox)
    assert reports == [(0,)]


class Batcher(Actor[int | str]):
    """Collects numbers in `unsent`, and sends them from a timer. It catches the exceptions in `caught`."""

    def __init__(self, parent, unsent, caught):
        self.parent, self.unsent, self.caught = parent, unsent, caught

    async def started(self):
        self.context.send_every(0.45, "flush")

    @handles(int)
    def add(self, row):
        self.unsent.append(row)

    @handles(str)
    async def flush(self, _):
        with suppress(*self.caught):
            await self.parent.send(tuple(self.unsent))
            self.unsent.clear()


@pytest.mark.parametrize("caught", [[ActorStopped], []], ids=["caught", "uncaught"])
@pytest.mark.parametrize("parent_class", [Parent, SlowParent])
async def test_batcher_saves_what_its_parent_refuses(autojump_clock, parent_class, caught):
    def start_child(context, parent):
        return context.spawn(Batcher, parent, unsent, caught)

    unsent = []
    reports = await shut_down(start_child, forward, parent_class=parent_class, drops=not caught)
    assert (reports, unsent) == ([], list(range(50)))


async def test_batcher_that_empties_its_buffer_first_loses_only_one_batch(autojump_clock):
    class Swapping(Batcher):
        @handles(str)
        async def flush(self, _):
            batch = tuple(self.unsent)
            self.unsent.clear()
            await self.parent.send(batch)

    unsent = []
    await shut_down(lambda context, me: context.spawn(Swapping, me, unsent, []), forward, drops=True)
    assert unsent == list(range(4, 50))


@pytest.mark.parametrize("parent_class", [Parent, SlowParent])
async def test_send_of_a_function_actor_needs_a_def_handler_and_is_never_dropped(autojump_clock, parent_class):
    async def worker(inbox, parent):
        inbox.context.send_every(0.95, "tick")
        async for message in inbox:
            with suppress(ActorStopped):
                if message == "tick":
                    await parent.send(())
                    sent.append(())

    sent = []
    reports = await shut_down(lambda context, me: context.spawn(worker, me), forward, 230, parent_class=parent_class)
    assert reports == sent == [()] * (22 if parent_class is Parent else 0)


@pytest.mark.parametrize("recipient", ["another actor", "itself"])
async def test_forwarding_a_late_report_fails_nobody(autojump_clock, recipient):
    class Metrics(Actor[Status]):
        @handles(Status)
        def status(self, message):
            pass

    class Forwarding(Parent):
        @handles(tuple)
        def report(self, items):
            self.reports.append(items)
            ref, message = (self.context.ref, -1) if recipient == "itself" else (metrics, Status())
            ref.tell(message)

    async def worker(inbox, parent):
        inbox.context.send_every(6, "beat")
        async for message in inbox:
            parent.tell(()) if message == "beat" else finished.append(message)

    finished, reports = [], []
    async with open_system() as system:
        metrics = await system.spawn(Metrics)
        arguments = lambda context, me: context.spawn(worker, me), forward, reports
        parent = await system.spawn(Forwarding, *arguments)
        for number in range(110):
            parent.tell(number)
    assert (finished, reports, system.report.is_healthy()) == (list(range(110)), [()], True)
    assert "dropped" in str(system.report)


@pytest.mark.parametrize("recipient", ["stopped actor", "empty router"])
async def test_report_that_is_forwarded_to_nobody_is_logged(autojump_clock, caplog, recipient):
    async def worker(inbox, parent):
        inbox.context.send_every(3, "tick")
        async for message in inbox:
            if message == "tick":
                parent.tell(())

    class Forwarding(Parent):
        @handles(tuple)
        def report(self, items):
            target.tell(items)

    async with open_system() as system:
        if recipient == "stopped actor":
            target = await system.spawn(worker, None, name="metrics")
            await target.stop()
        else:
            target = Group("metrics").round_robin()
        parent = await system.spawn(Forwarding, lambda context, me: context.spawn(worker, me), forward, [])
        for number in range(40):
            parent.tell(number)
    assert system.report.is_healthy()
    assert re.search(r"messages to /metrics dropped|dropped a tuple .* raised NoMembers", caplog.text)


@pytest.mark.parametrize("policy", ["wait", "drop_oldest"])
@pytest.mark.parametrize("limited_by", ["count", "bytes"])
async def test_reports_leave_room_for_results(autojump_clock, limited_by, policy):
    async def worker(inbox, parent):
        inbox.context.send_every(0.03, "report")
        async for message in inbox:
            parent.tell(() if message == "report" else (message,))

    if limited_by == "count":
        mailbox = Mailbox(20, policy)
    else:
        mailbox = Mailbox(policy=policy, budget=Budget.root("messages", bytes=200), size=lambda message: 10)
    reports = await shut_down(lambda context, me: context.spawn(worker, me), forward, 18, drops=True, mailbox=mailbox)
    assert [each for each in reports if each] == [(number,) for number in range(18)]


@pytest.mark.parametrize("how", ["tell", "send"])
@pytest.mark.parametrize("policy", ["wait", "reject", "drop_oldest", "drop_newest", drop_stale(60)], ids=str)
async def test_reports_give_their_space_to_results_that_fill_the_mailbox(autojump_clock, policy, how):
    async def worker(inbox, parent):
        inbox.context.send_every(0.03, "report")
        async for message in inbox:
            if message == "report":
                parent.tell(())
                continue
            for part in range(4):
                result = (message, part)
                await parent.send(result) if how == "send" else parent.tell(result)

    async def forward_and_wait(child, number):
        await child.send(number)
        await trio.sleep(0.01)  # The last results arrive while nothing has left the mailbox.

    options = {"drops": True, "mailbox": Mailbox(20, policy)}
    reports = await shut_down(lambda context, me: context.spawn(worker, me), forward_and_wait, 5, **options)
    assert reports == [(number, part) for number in range(5) for part in range(4)]


async def test_result_is_not_mistaken_for_a_report_that_is_the_same_object(autojump_clock):
    class Uploading(Parent):
        @handles(tuple)
        def report(self, items):
            autojump_clock.jump(0.3)
            self.reports.append(items)

    async def worker(inbox, parent):
        inbox.context.send_after(0.15, "report")
        async for _ in inbox:
            parent.tell(())

    reports = await shut_down(lambda context, me: context.spawn(worker, me), forward, parent_class=Uploading)
    assert trio.current_time() > 15, "results were still queued when unread reports are dropped"
    assert len(reports) == 51


async def test_stashed_reports_are_not_unprocessed_work(autojump_clock):
    class Stashing(Parent):
        @handles(tuple)
        def report(self, items):
            self.context.stash()

    async def worker(inbox, parent):
        inbox.context.send_every(0.45, "report")
        async for message in inbox:
            parent.tell(()) if message == "report" else finished.append(message)

    finished = []
    await shut_down(lambda context, me: context.spawn(worker, me), forward, parent_class=Stashing, drops=True)
    assert finished == list(range(50))
    assert trio.current_time() == pytest.approx(5, abs=0.1)


async def test_stashed_result_is_still_unprocessed_work_among_reports(autojump_clock):
    class Stashing(Parent):
        @handles(tuple)
        def report(self, items):
            self.context.stash()

    async def worker(inbox, parent):
        inbox.context.send_every(0.45, "report")
        async for message in inbox:
            if message in ("report", 10):
                parent.tell(())

    async with open_system() as system:
        parent = await system.spawn(Stashing, lambda context, me: context.spawn(worker, me), forward, [])
        for number in range(50):
            await parent.send(number)
    assert not system.report.is_healthy()
    assert "lost 1 unprocessed message" in str(system.report)


async def test_backlog_from_one_child_gives_another_child_credits(autojump_clock):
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


async def test_slow_report_does_not_begin_after_a_long_backlog(autojump_clock):
    class Uploading(Parent):
        @handles(tuple)
        def report(self, items):
            autojump_clock.jump(10)

    async def worker(inbox, parent):
        inbox.context.send_every(12, "tick")
        async for message in inbox:
            if message == "tick":
                parent.tell(())

    await shut_down(lambda context, me: context.spawn(worker, me), forward, 205, parent_class=Uploading, drops=True)
    assert trio.current_time() == pytest.approx(20.5)


async def test_poller_adds_no_work_through_a_def_handler(autojump_clock):
    async def poller(inbox, parent):
        inbox.context.send_every(0.23, "poll")
        async for _ in inbox:
            parent.tell(("item",))

    assert await shut_down(lambda context, me: context.spawn(poller, me), recorder([]), drops=True) == []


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


@pytest.mark.parametrize("parent_class", [Parent, SlowParent])
async def test_tell_to_a_full_parent_is_dropped_and_does_not_raise(autojump_clock, parent_class):
    async def reporter(inbox, parent):
        inbox.context.send_every(0.01, "report")
        async for message in inbox:
            parent.tell(()) if message == "report" else finished.append(message)

    finished, options = [], {"parent_class": parent_class, "drops": True, "mailbox": Mailbox(10)}
    await shut_down(lambda context, me: context.spawn(reporter, me), forward, 11, **options)
    assert finished == list(range(11))


async def test_slow_control_messages_do_not_overtake_the_backlog(autojump_clock):
    class Checkpointing(Parent):
        @method(control=True)
        def checkpoint(self) -> None:
            autojump_clock.jump(0.5)

    def start_child(context, parent):
        async def report():
            parent.tell(Checkpointing.checkpoint())

        return context.spawn(ReportingWorker, 1, report, finished)

    finished = []
    await shut_down(start_child, forward, 220, parent_class=Checkpointing, drops=True)
    assert (finished, trio.current_time()) == (list(range(220)), pytest.approx(22.08))


@pytest.mark.parametrize("route", ["directly", "through the parent"])
async def test_acknowledgments_of_a_third_actor_give_a_poller_no_credit(autojump_clock, route):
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
    assert finished == list(range(50))


async def test_restart_after_a_refusal_sets_the_timer_of_a_supervised_child_again(autojump_clock):
    class Refilling(Actor[str]):
        def __init__(self, parent):
            self.parent = parent

        async def started(self):
            self.context.send_after(2, "refill")

        @handles(str)
        async def refill(self, message):
            for _ in range(5):
                permits.release()
            await self.parent.send(())
            self.context.send_after(2, "refill")

    async def start_child(context, parent):
        await context.supervise(one_for_one(), Child(Refilling, parent))

    async def limited(child, number):
        await permits.acquire()
        finished.append(number)

    permits, finished = trio.Semaphore(0), []
    await shut_down(start_child, limited, 15, parent_class=SlowParent, drops=True)
    assert finished == list(range(15))


async def test_refusal_inside_a_nursery_ends_only_the_handler(autojump_clock):
    async def report(parent):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(parent.send, ())

    def start_child(context, parent):
        return context.spawn(ReportingWorker, 0.2, lambda: report(parent), finished)

    finished = []
    await shut_down(start_child, forward, parent_class=SlowParent, drops=True)
    assert finished == list(range(50))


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
            parent.tell(-1)

    async def wait(child, number):
        if number >= 0:
            await (child.ask(Permit()) if waits_for == "a reply" else child.wait_stopped())
            finished.append(number)

    finished, body = [], Limiter if waits_for == "a reply" else countdown
    await shut_down(lambda context, me: context.spawn(body, me), wait, backlog=5, drops=True)
    assert finished == list(range(5))
    assert trio.current_time() < 5
