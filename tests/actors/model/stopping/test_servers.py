"""The shutdown of a server: a hub with temporary children, and an actor that replies from tasks."""

from contextlib import suppress

import pytest
import trio

from actors import (
    Actor,
    ActorError,
    ActorStopped,
    Child,
    Group,
    Supervision,
    Supervisor,
    Topic,
    handles,
    one_for_one,
    open_system,
    rest_for_one,
)
from actors.scheduled import ScheduledTask
from lifecycle import FixedRate, Schedule

from ._actors import Save, Store, Worker, idle


async def hub(inbox, members):
    async for number in inbox:
        await trio.sleep(0.1)
        for member in members:
            member.tell(Save(number))


@pytest.mark.parametrize(
    ("strategy", "position"),
    [(one_for_one, "sibling"), (rest_for_one, "sibling"), (one_for_one, "outer supervisor"), (one_for_one, "top")],
)
async def test_temporary_children_stay_open_for_the_backlog_of_a_hub(autojump_clock, strategy, position):
    members, disks = [], [[], [], []]
    async with open_system() as system:
        if position == "top":
            ref = await system.spawn(hub, members)
            server = await system.supervise(strategy())
        else:
            server = await system.supervise(strategy(), *idle(1))
            ref = await server.start(Child(hub, members))
        if position == "outer supervisor":
            server = Supervision(await server.start(Child(Supervisor, strategy(), *idle(1))))
        members += [await server.start(Child(Store, disk, restart="temporary")) for disk in disks]
        for number in range(100):
            ref.tell(number)
        began = trio.current_time()
    assert disks == [list(range(100))] * 3
    assert (system.report.is_healthy(), system.report.annotations) == (True, ())
    assert trio.current_time() - began < 10.6


async def test_temporary_child_stays_open_although_its_supervisor_needs_another_actor(autojump_clock):
    members, disk = [], []
    async with open_system() as system:
        server = await system.supervise(one_for_one(), needs=[await system.spawn(Store, [])])
        members.append(await server.start(Child(Store, disk, restart="temporary")))
        ref = await system.spawn(hub, members)
        for number in range(10):
            ref.tell(number)
    assert disk == list(range(10))


def source_of_work(kind, take, **options):
    """Return a child that awaits `take()` every 0.11 s, until it is asked to stop."""

    async def poll(context):
        while not context.stopping:
            await take()
            await trio.sleep(0.11)

    async def poller(inbox):
        inbox.ready()
        await poll(inbox.context)

    class Poller(Actor[str]):
        async def started(self):
            if kind == "timer":
                self.context.send_every(0.11, "tick")
            else:
                self.context.start_soon(poll, self.context)

        @handles(str)
        async def tick(self, msg):
            await take()

    if kind == "schedule":
        return Child(ScheduledTask, Schedule("poll", take, FixedRate(0.11)), **options)
    return Child(poller if kind == "function" else Poller, **options)


class Rows:
    """Passes numbered rows to a sink that is slower than their source."""

    def __init__(self):
        self.sink, self.taken, self.delivered = None, [], []

    async def take(self):
        self.taken.append(len(self.taken))
        self.sink.tell(self.taken[-1])

    async def deliver(self, inbox):
        async for row in inbox:
            await trio.sleep(0.2)
            self.delivered.append(row)


SOURCES = ["function", "task", "timer", "schedule"]


@pytest.mark.parametrize("kind", SOURCES)
@pytest.mark.parametrize(("strategy", "restart"), [(one_for_one, "permanent"), (rest_for_one, "temporary")])
async def test_temporary_child_does_not_keep_a_sibling_taking_new_work(autojump_clock, strategy, restart, kind):
    rows = Rows()
    async with open_system() as system:
        rows.sink = await system.spawn(rows.deliver)
        supervision = await system.supervise(strategy(), *idle(1), source_of_work(kind, rows.take, restart=restart))
        await supervision.start(Child(Store, [], restart="temporary"))
        await trio.sleep(3)
        before_the_shutdown = list(rows.taken)
    assert rows.delivered == rows.taken == before_the_shutdown
    assert (system.report.is_healthy(), system.report.annotations) == (True, ())


@pytest.mark.parametrize("kind", SOURCES)
@pytest.mark.parametrize("sink", ["sibling", "top"])
async def test_source_ends_beside_a_temporary_child_and_a_backlog(autojump_clock, sink, kind):
    rows = Rows()
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), Child(Worker, 20, 0.3, None))
        rows.sink = await (system.spawn(rows.deliver) if sink == "top" else supervision.start(Child(rows.deliver)))
        await supervision.start(source_of_work(kind, rows.take))
        await supervision.start(Child(Store, [], restart="temporary"))
        await trio.sleep(3)
        before_the_shutdown = len(rows.taken)
    assert rows.delivered == rows.taken
    assert len(rows.taken) <= before_the_shutdown + 1
    assert system.report.is_healthy()


async def test_result_of_the_message_that_closes_the_temporary_children_is_delivered(autojump_clock):
    async def poller(inbox):
        inbox.ready()
        await trio.sleep(0.5)
        stage.tell(1)

    async with open_system() as system:
        await system.spawn(Store, disk := [], name="store")
        supervision = await system.supervise(one_for_one(), *idle(1))
        stage = await supervision.start(Child(Worker, 1, 1))
        await supervision.start(Child(poller, restart="transient"))
        await supervision.start(Child(Store, [], restart="temporary"))
    assert (disk, system.report.is_healthy()) == ([0, 1], True)


async def test_needs_lets_a_postponed_hook_reach_an_actor_outside_the_supervisor(autojump_clock):
    class Session(Store):
        async def stopping(self, reason):
            await trio.sleep(0.2)
            store.tell(Save("session"))

    async with open_system() as system:
        store = await system.spawn(Store, disk := [])
        server = await system.supervise(one_for_one(), Child(Worker, 1, 1, None), needs=[store])
        await server.start(Child(Session, [], restart="temporary"))
    assert (disk, system.report.is_healthy()) == (["session"], True)


@pytest.mark.parametrize("kind", SOURCES)
async def test_sibling_does_not_keep_feeding_a_temporary_child(autojump_clock, kind):
    rows = Rows()

    async def take():
        if rows.sink is not None:
            await rows.take()

    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), source_of_work(kind, take))
        rows.sink = await supervision.start(Child(rows.deliver, restart="temporary"))
        await trio.sleep(3)
        began, before_the_shutdown = trio.current_time(), len(rows.taken)
    assert rows.delivered == rows.taken
    assert len(rows.taken) <= before_the_shutdown + 1
    assert trio.current_time() - began < 3.5


async def test_input_from_outside_does_not_double_the_backlog_of_a_sibling(autojump_clock):
    rows = Rows()
    async with open_system() as system:
        supervision = await system.supervise(one_for_one())
        rows.sink = await supervision.start(Child(rows.deliver))
        await supervision.start(Child(Store, [], restart="temporary"))
        with suppress(ActorStopped):
            for row in range(1000):
                await rows.sink.send(row)
                rows.taken.append(row)
                if row == 20:
                    system.drain()
                await trio.sleep(0.05)
    assert rows.delivered == rows.taken
    assert len(rows.taken) <= 22


@pytest.mark.parametrize("kind", ["function", "task"])
async def test_sibling_stops_after_one_row_for_a_sink_that_has_closed(autojump_clock, kind):
    rows = Rows()
    async with open_system() as system:
        rows.sink = await (await system.supervise(one_for_one(), *idle(1))).start(Child(rows.deliver))
        supervision = await system.supervise(one_for_one(), Child(Worker, 20, 0.3, None))
        await supervision.start(source_of_work(kind, rows.take))
        await supervision.start(Child(Store, [], restart="temporary"))
        await trio.sleep(3)
    assert len(rows.taken) - len(rows.delivered) <= 1


async def serve_with_backlog(kind):
    """Shut down a hub with a backlog, beside a source that starts children. Return the report and the saved rows."""
    members, disk = [], []

    async def accept():
        await server.start(Child(Store, [], restart="temporary"))

    async with open_system() as system:
        server = await system.supervise(one_for_one())
        ref = await server.start(Child(hub, members))
        await server.start(source_of_work(kind, accept))
        members.append(await server.start(Child(Store, disk, restart="temporary")))
        await trio.sleep(0.05)
        for number in range(20):
            ref.tell(number)
    return system.report, disk


@pytest.mark.parametrize("kind", ["task", "function", "timer"])
async def test_listener_beside_the_connections_does_not_crash_while_they_stay_open(autojump_clock, caplog, kind):
    report, disk = await serve_with_backlog(kind)
    assert (report.is_healthy(), disk, caplog.text) == (True, list(range(20)), "")


@pytest.mark.parametrize("sender", ["temporary child", "earlier sibling"])
async def test_hooks_beside_a_temporary_child_reach_a_busy_actor_outside_the_supervisor(autojump_clock, sender):
    class Session(Store):
        async def stopping(self, reason):
            audit.tell(Save("closed"))

    async def audit_log(inbox):
        async for msg in inbox:
            await trio.sleep(1)
            rows.append(msg.row)

    rows = []
    async with open_system() as system:
        audit = await system.spawn(audit_log)
        sibling, temporary = (Store, Session) if sender == "temporary child" else (Session, Store)
        server = await system.supervise(one_for_one(), *idle(1), Child(sibling, []))
        await server.start(Child(temporary, [], restart="temporary"))
        audit.tell(Save("backlog"))
    assert (rows, system.report.is_healthy()) == (["backlog", "closed"], True)


@pytest.mark.actor_system(unread_failures=ActorStopped)
@pytest.mark.parametrize("how", ["tell", "send", "group", "topic"])
@pytest.mark.parametrize("restart", ["temporary", "transient"])
async def test_message_that_a_temporary_child_misses_is_only_noted(autojump_clock, caplog, how, restart):
    group, topic = Group("members"), Topic("lines")

    class Room(Actor[str]):
        @handles(str)
        async def announce(self, line):
            await trio.sleep(0.1)
            if how == "send":
                await member.send(Save(line))
            else:
                {"tell": member.tell, "group": group.broadcast, "topic": topic.publish}[how](Save(line))

    class Member(Store):
        async def stopping(self, reason):
            room.tell("a member has left")

    async with open_system() as system:
        server = await system.supervise(one_for_one())
        room = await server.start(Child(Room))
        member = await server.start(Child(Member, [], restart=restart))
        group.join(member)
        topic.subscribe(member)
    assert "dropped" in caplog.text
    is_farewell_to_its_kind = how in ("group", "topic")
    assert system.report.is_healthy() == (restart == "temporary" or is_farewell_to_its_kind)


async def test_actor_that_owes_a_reply_stays_open_although_its_task_sends(autojump_clock):
    class Fetcher(Actor[Save]):
        @handles(Save)
        def fetch(self, msg):
            self.context.start_service(self.download, msg, reply := self.context.later(msg))
            return reply

        async def download(self, msg, reply):
            await trio.sleep(0.05)
            await store.ask(msg)
            reply.set(None)

    async with open_system() as system:
        store = await system.spawn(Store, disk := [])
        await system.spawn(Fetcher, name="fetcher")
        await system.spawn(Worker, 10, 0.01, "/fetcher", "ask")
    assert disk == list(range(10))
    assert system.report.is_healthy()


@pytest.mark.parametrize(("siblings", "shutdown"), [(4, None), (0, 2)])
async def test_hook_of_a_temporary_child_reaches_an_earlier_sibling_after_it_has_stayed_open(
    autojump_clock, siblings, shutdown
):
    class Session(Store):
        async def stopping(self, reason):
            await trio.sleep(0.1)
            store.tell(Save("session"))

    async with open_system() as system:
        server = await system.supervise(one_for_one(), Child(Worker, 10, 1, None), *idle(siblings))
        store = await server.start(Child(Store, disk := []))
        await server.start(Child(Session, [], restart="temporary", shutdown=shutdown))
    assert (disk, system.report.is_healthy()) == (["session"], True)


@pytest.mark.parametrize("poller", ["outside", "task", "handler"])
async def test_long_poll_keeps_a_task_running_for_a_quarter_of_the_time(autojump_clock, poller):
    class Feed(Actor[Save]):
        async def started(self):
            self.context.start_soon(self.read)

        async def read(self):
            while True:
                writer.tell(0)
                await trio.sleep(0.2)

        @handles(Save)
        def poll(self, msg):
            self.reply = self.context.later(msg)

    async def poll():
        with suppress(ActorError):
            await feed.ask(Save(0))

    async def client(inbox):
        if poller == "task":
            inbox.context.start_soon(poll)
        async for _ in inbox:
            await poll()

    async with trio.open_nursery() as nursery, open_system() as system:
        writer = await system.spawn(Worker, 0, 0.4, None)
        feed = await system.spawn(Feed)
        ref = await system.spawn(client)
        if poller == "outside":
            nursery.start_soon(poll)
        elif poller == "handler":
            ref.tell("poll")
        await trio.sleep(3)
        began = trio.current_time()
    assert system.report.is_healthy()
    assert trio.current_time() - began < 3.5 + 2 * 7.5  # The writer is half as fast as the task.
