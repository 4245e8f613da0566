"""In a shutdown, every actor stays open until all have finished their work, and what could never end is ended."""

import gc
from contextlib import suppress
from typing import Never

import pytest
import trio

from actors import (
    Actor,
    ActorStopped,
    Child,
    Group,
    Inbox,
    Mailbox,
    Ref,
    SystemStopped,
    Topic,
    handles,
    one_for_one,
    open_system,
)
from actors._model.stopping._chains import Chain
from actors.scheduled import ScheduledTask
from lifecycle import FixedRate, Schedule

from ._actors import Save, Store, Worker, idle, stuck


async def collect(inbox, rows):
    async for msg in inbox:
        rows.append(msg.row)


async def forward(inbox, deliver, seconds=0.5):
    async for msg in inbox:
        await trio.sleep(seconds)
        result = deliver(msg if isinstance(msg, Save) else Save(msg))
        if hasattr(result, "__await__"):
            await result


def feed(ref, count):
    for number in range(count):
        ref.tell(number)


STARTS = {
    "spawn": lambda system, *args: system.spawn(*args),
    "pool": lambda system, *args: system.pool(*args, size=3),
    "supervise": lambda system, *args: _supervised(system, *args),
}


async def _supervised(system, *args):
    return await (await system.supervise(one_for_one())).start(Child(*args))


@pytest.mark.parametrize("how", ["tell", "send", "ask"])
@pytest.mark.parametrize("sender", STARTS)
@pytest.mark.parametrize("recipient", STARTS)
async def test_results_reach_a_separately_started_actor(autojump_clock, how, sender, recipient):
    disk = []
    async with open_system() as system:
        store = await STARTS[recipient](system, Store, disk)
        feed(await STARTS[sender](system, forward, getattr(store, how), 1.5), 12)
    assert sorted(disk) == list(range(12))
    assert system.report.is_healthy()
    assert trio.current_time() == (6 if sender == "pool" else 18)


async def test_results_pass_through_a_pipeline_with_backpressure(autojump_clock):
    rows = []
    async with open_system() as system:
        ref = await system.spawn(collect, rows)
        for seconds in 0.1, 0.5, 0, 0.3:
            ref = await system.spawn(forward, ref.send, seconds, mailbox=Mailbox(limit=2))
        feed(await system.spawn(forward, ref.send, 0), 25)
        await trio.sleep(0.2)  # The shutdown finds blocked sends.
    assert (rows, system.report.is_healthy()) == (list(range(25)), True)


@pytest.mark.parametrize("recipient", STARTS)
@pytest.mark.parametrize("kind", ["topic", "broadcast", "router"])
async def test_recipient_stays_in_its_groups_and_topics(autojump_clock, recipient, kind):
    disk, topic, group = [], Topic("rows"), Group("rows")
    async with open_system() as system:
        topic.subscribe(store := await STARTS[recipient](system, Store, disk))
        group.join(store)
        deliver = {"topic": topic.publish, "broadcast": group.broadcast, "router": group.round_robin().send}[kind]
        feed(await system.spawn(forward, deliver), 5)
    assert (sorted(disk), system.report.annotations) == (list(range(5)), ())


class Collector(Actor[int | Save]):
    """Starts a child for each number, which reports `reports` times."""

    def __init__(self, deliver, how="tell", reports=1):
        self.deliver, self.how, self.reports = deliver, how, reports

    async def work(self, inbox):
        async for number in inbox:
            for _ in range(self.reports):
                await trio.sleep(1)
                result = getattr(self.context.ref, self.how)(Save(number))
                if result is not None:
                    await result

    @handles(int)
    async def start(self, number):
        (await self.context.spawn(self.work)).tell(number)

    @handles(Save)
    def collect(self, msg):
        self.deliver(msg)


@pytest.mark.parametrize(("how", "reports"), [("tell", 1), ("tell", 12), ("send", 3), ("ask", 3)])
@pytest.mark.parametrize("place", ["spawned", "later sibling", "with needs"])
async def test_parent_gets_the_results_of_its_children(autojump_clock, how, reports, place):
    disk = []
    async with open_system() as system:
        supervision = await system.supervise(one_for_one())
        store = await supervision.start(Child(Store, disk))
        if place == "later sibling":
            parent = await supervision.start(Child(Collector, store.tell, how, reports))
        else:
            needs = [store] if place == "with needs" else []
            parent = await system.spawn(Collector, store.tell, how, reports, needs=needs)
        feed(parent, 4)
    assert (sorted(disk), system.report.is_healthy()) == (sorted(list(range(4)) * reports), True)
    assert trio.current_time() == reports


async def test_stashed_messages_count_as_work(autojump_clock):
    async def gate(inbox, store):
        is_open = False
        async for msg in inbox:
            if msg == "open":
                is_open = True
                inbox.context.unstash_all()
            elif is_open:
                await trio.sleep(0.5)
                store.tell(Save(msg))
            else:
                inbox.context.stash()

    disk = []
    async with open_system() as system:
        feed(ref := await system.spawn(gate, await system.spawn(Store, disk)), 8)
        await trio.sleep(1)
        ref.tell("open")
    assert disk == list(range(8))


@pytest.mark.parametrize(("seconds", "saved"), [(5, 3), (10, 0)])
async def test_stash_waits_a_quarter_for_the_timer_of_a_child(autojump_clock, seconds, saved):
    async def connector(inbox, parent):
        inbox.context.send_after(seconds, "retry")
        async for _ in inbox:
            parent.tell("connected")

    async def writer(inbox):
        await inbox.context.spawn(connector, inbox.context.ref)
        is_connected = False
        async for msg in inbox:
            if msg == "connected":
                is_connected = True
                inbox.context.unstash_all()
            else:
                disk.append(msg) if is_connected else inbox.context.stash()

    disk = []
    async with open_system() as system:
        feed(await system.spawn(writer), 3)
    assert (len(disk), system.report.is_healthy()) == (saved, bool(saved))


async def test_shutdown_does_not_remember_the_messages_that_have_been_handled(autojump_clock):
    async def sink(inbox):
        async for _ in inbox:
            pass
        counts.append(sum(type(each) is Chain for each in gc.get_objects()))

    async def source(inbox, output):
        async for _ in inbox:
            for _ in range(2000):
                rows.append(Save(0))  # A freed message would pass its ID on to the next.
                await output.send(rows[-1])
                await trio.sleep(0.001)

    rows, counts = [], []
    async with open_system() as system:
        feed(await system.spawn(source, await system.spawn(sink)), 1)
    assert 0 < counts[0] < 1000


async def test_result_of_a_scheduled_run_arrives_and_no_new_run_begins(autojump_clock):
    runs = []

    class Owner(Store):
        async def started(self):
            async def run():
                runs.append(trio.current_time())
                await trio.sleep(1.5)
                self.context.ref.tell(Save("done"))

            await self.context.spawn(ScheduledTask, Schedule("report", run, FixedRate(2)))

    disk = []
    async with open_system() as system:
        await system.spawn(Owner, disk)
        await system.spawn(Worker, 1, 6, None)
        await trio.sleep(0.5)
    assert (runs, disk, system.report.is_healthy()) == ([0], ["done"], True)


async def test_shutdown_with_work_needs_no_clock(mock_clock):
    class Parent(Store):
        async def started(self):
            feed(await self.context.spawn(forward, lambda msg: None, 0), 200)

    async with open_system() as system:
        await system.spawn(Parent, [])
    assert (trio.current_time(), system.report.is_healthy()) == (0, True)


# -- how long


class Timed(Store):
    async def stopping(self, reason):
        self.disk.append(trio.current_time())


@pytest.mark.parametrize("messages", [0, 1])
async def test_stuck_handler_delays_an_idle_actor_by_three_quarters(autojump_clock, messages):
    times = []
    async with open_system() as system:
        await system.spawn(Timed, times, name="store")
        await system.spawn(Worker, messages, 1)
        await system.spawn(Worker, 1, 1e6, None)
    assert times == [21.75]


async def test_actor_that_takes_no_messages_waits_only_a_quarter_for_unrelated_work(autojump_clock):
    class Closing(Actor):
        async def stopping(self, reason):
            times.append(trio.current_time())

    times = []
    async with open_system() as system:
        await system.supervise(one_for_one(), *idle(1), Child(Closing))
        await system.supervise(one_for_one(), stuck())
    assert times == [7.25]


async def test_explicit_child_timeout_ends_the_wait_of_its_store(autojump_clock):
    times = []
    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Timed, times, name="store"), Child(Worker, 30, 0.9, shutdown=2))
    assert times == [2]


@pytest.mark.parametrize("how", ["stop", "drain"])
async def test_explicit_request_closes_an_open_actor(autojump_clock, how):
    async with open_system() as system:
        store = await system.spawn(Store, [])
        await system.spawn(Worker, 1, 6, None)
        system.drain()
        await trio.sleep(1)
        await getattr(store, how)()
        assert trio.current_time() == 1


async def test_handler_that_waits_for_a_stop_does_not_delay_it(autojump_clock):
    async with open_system() as system:
        store = await system.spawn(Store, [])
        feed(await system.spawn(forward, lambda msg: store.wait_stopped(), 0), 1)
    assert trio.current_time() < 0.1


# -- what does not continue


async def test_unused_timers_pause_and_outside_senders_are_refused(autojump_clock):
    class Ticking(Store):
        async def started(self):
            self.context.send_every(1, Save("tick"))

    disk = []
    async with open_system() as system:
        store = await system.spawn(Ticking, disk)
        await system.spawn(Worker, 1, 5, None)
        system.drain()
        await trio.sleep(2)
        assert store.alive
        with pytest.raises(ActorStopped, match="shutting down"):
            await store.send(Save("outside"))
    assert (disk, system.report.is_healthy()) == ([], True)


class Player(Actor[Ref]):
    def __init__(self, seconds):
        self.seconds = seconds

    @handles(Ref)
    async def play(self, other):
        await trio.sleep(self.seconds)
        other.tell(self.context.ref)


@pytest.mark.parametrize("balls", [1, 5])
@pytest.mark.parametrize("seconds", [0, 0.1, 0.3])
async def test_endless_exchange_ends_after_a_quarter_and_is_reported(autojump_clock, balls, seconds):
    async with open_system() as system:
        one, other = await system.spawn(Player, seconds), await system.spawn(Player, seconds)
        for _ in range(balls):
            one.tell(other)
    assert trio.current_time() <= 7.25 + 2 * balls * seconds
    assert "of a loop that did not end" in str(system.report).splitlines()[0]


@pytest.mark.parametrize("last", [50, 1000])
async def test_job_that_continues_by_messages_to_itself_finishes_or_is_reported(autojump_clock, last):
    async def count(inbox):
        async for number in inbox:
            seen.append(number)
            await trio.sleep(0.1)
            if number < last:
                inbox.context.ref.tell(number + 1)

    seen = []
    async with open_system() as system:
        (await system.spawn(count)).tell(0)
    assert (seen[-1], system.report.is_healthy()) == ((50, True) if last == 50 else (72, False))


async def polls(inbox, parent):
    async for _ in inbox:
        while not inbox.context.stopping:  # noqa: ASYNC110
            await trio.sleep(0.1)
        parent.tell(Save("interrupted"))


async def streams(inbox, parent):
    async for _ in inbox:
        with suppress(ActorStopped):
            while True:
                await trio.sleep(0.1)
                await parent.send(Save("row"))
        parent.tell(Save("end"))


async def loops(inbox, parent):
    async for msg in inbox:
        await trio.sleep(0.1)
        parent.tell(Save("row"))
        inbox.context.ref.tell(msg)


async def ticks(inbox, parent):
    inbox.context.send_every(0.05, "tick")
    async for _ in inbox:
        await trio.sleep(0.1)
        parent.tell(Save("tick"))


@pytest.mark.parametrize(("child", "seconds"), [(polls, 1), (ticks, 1), (loops, 7.5), (streams, 23)])
@pytest.mark.parametrize("is_supervised", [False, True])
async def test_child_that_never_finishes_does_not_keep_its_parent(autojump_clock, child, seconds, is_supervised):
    class Parent(Store):
        async def started(self):
            (await self.context.spawn(child, self.context.ref)).tell("begin")

    async with open_system() as system:
        if is_supervised:
            await system.supervise(one_for_one(), *idle(1), Child(Parent, []))
        else:
            await system.spawn(Parent, [])
        await trio.sleep(1.03)
    assert trio.current_time() < 1.03 + seconds
    assert system.report.is_healthy() == (child is not streams)  # Its last message comes after the cutoff.


@pytest.mark.parametrize("is_child", [False, True])
@pytest.mark.parametrize("seconds", [0.1, 0.5, 5])
async def test_task_of_an_open_actor_loses_nothing_that_it_takes(autojump_clock, is_child, seconds):
    taken, disk = [], []

    class Reader(Actor[int]):
        async def started(self):
            self.context.start_soon(self.read)

        async def read(self):
            while True:
                await trio.sleep(0.35)
                for _ in range(3):
                    taken.append(len(taken))
                    self.context.ref.tell(taken[-1])

        @handles(int)
        async def process(self, item):
            await trio.sleep(0.05)
            await store.send(Save(item))

    class Parent(Store):
        async def started(self):
            await self.context.spawn(Reader)

    async with open_system() as system:
        store = await system.spawn(Store, disk)
        await (system.spawn(Parent, []) if is_child else system.spawn(Reader))
        await trio.sleep(1)
        await system.spawn(Worker, 1, seconds, None)
    assert (disk, system.report.is_healthy()) == (taken, True)
    assert trio.current_time() < 1 + seconds + 0.5


@pytest.mark.parametrize("own_work", [0, 10])
async def test_task_does_not_refill_a_draining_mailbox(autojump_clock, own_work):
    class Producer(Worker):
        async def started(self):
            await super().started()
            self.context.start_soon(self.produce)

        async def produce(self):
            with suppress(ActorStopped):
                while True:
                    await slow.send(0)

    async with open_system() as system:
        slow = await system.spawn(Worker, 0, 0.18, None, mailbox=Mailbox(limit=100))
        await system.spawn(Producer, own_work, 1, None)
        await trio.sleep(1)
    assert trio.current_time() < 1 + 1.45 + 103 * 0.18  # after the task's grace period
    assert system.report.is_healthy()


# -- code that runs only because an actor stays open


USES = {
    "ask": lambda context, peer: peer.ask(Save("poll")),
    "spawn": lambda context, peer: context.system.spawn(Store, []),
    "find": lambda context, peer: context.system.find("/peer", Store).ask(Save("poll")),
}


@pytest.mark.actor_system(unread_failures=SystemStopped)
@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("place", ["task", "child's task", "child's timer", "polling child", "child's nursery"])
async def test_background_code_of_an_idle_actor_costs_nobody_a_backlog(autojump_clock, use, place):
    async def poll(context):
        while True:
            await trio.sleep(1)
            await USES[use](context, peer)

    class Poller(Store):
        async def started(self):
            self.context.start_soon(poll, self.context)

    async def ticking(inbox):
        inbox.context.send_after(1, "tick")
        async for _ in inbox:
            await USES[use](inbox.context, peer)

    async def polling(inbox):
        inbox.ready()
        await trio.sleep(1)
        while not inbox.context.stopping:
            await USES[use](inbox.context, peer)

    async def serving(inbox: Inbox[Never]):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poll, inbox.context)
            async for _ in inbox:
                pass
            nursery.cancel_scope.cancel()

    class Parent(Store):
        async def started(self):
            bodies = {"child's timer": ticking, "polling child": polling, "child's nursery": serving}
            await (self.context.spawn(bodies[place]) if place in bodies else self.context.spawn(Poller, []))

    disk = []
    async with open_system() as system:
        peer = await (await system.supervise(one_for_one(), *idle(1))).start(Child(Store, [], name="peer"))
        await system.spawn(Poller if place == "task" else Parent, [])
        await system.spawn(Store, disk, name="store")
        await system.spawn(Worker, 5, 1)
        await trio.sleep(0.5)
    assert (disk, system.report.is_healthy()) == (list(range(5)), True)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_task_that_fails_in_an_idle_actor_is_reported_and_costs_nobody_a_backlog(autojump_clock):
    class Poller(Store):
        async def started(self):
            self.context.start_soon(self.poll)

        async def poll(self):
            await trio.sleep(1)
            raise ValueError("I/O operation on closed file")

    async with open_system() as system:
        await system.spawn(Poller, [], name="poller")
        await system.spawn(Store, disk := [], name="store")
        await system.spawn(Worker, 5, 1)
    assert disk == list(range(5))
    assert "/poller lost 1 background task to ValueError" in str(system.report).splitlines()[0]


@pytest.mark.actor_system(unread_failures=SystemStopped)
async def test_handler_that_cannot_spawn_is_reported_and_costs_nobody_a_backlog(autojump_clock):
    class SendsAtStop(Actor):
        def __init__(self, recipient):
            self.recipient = recipient

        async def stopping(self, reason):  # Only the first phase lets a handler spawn.
            self.recipient.tell(0)

    async with open_system() as system:
        await system.spawn(Store, disk := [], name="store")
        await system.spawn(Worker, 5, 1)
        late = await system.spawn(forward, lambda msg: system.spawn(Store, []))
        await system.spawn(SendsAtStop, late)
    assert disk == list(range(5))
    assert "lost 1 message whose handler could not spawn an actor" in str(system.report).splitlines()[0]


@pytest.mark.parametrize(("count", "saved"), [(25, 25), (100, 21)])
async def test_children_wait_beyond_the_cutoff_for_a_parent_that_can_finish(autojump_clock, count, saved):
    class Parent(Worker):
        async def started(self):
            await super().started()
            self.store = await self.context.spawn(Store, disk, 1)

    disk = []
    async with open_system() as system:
        await system.spawn(Parent, count, 1, None)
    assert (disk, system.report.is_healthy()) == (list(range(saved)), count == saved)


async def test_task_that_fails_on_a_late_message_still_crashes_its_actor(autojump_clock):
    class Writer(Actor[Save]):
        async def started(self):
            self.has_rows = trio.Event()
            self.context.start_soon(self.write)

        async def write(self):
            await self.has_rows.wait()
            raise OSError("disk full")

        @handles(Save)
        def save(self, msg):
            self.has_rows.set()

    with pytest.RaisesGroup(OSError, flatten_subgroups=True, allow_unwrapped=True):
        async with open_system() as system:
            await system.spawn(Writer, name="store")
            await system.spawn(Worker, 2, 1)


async def test_paused_timer_resumes_for_a_late_request(autojump_clock):
    class Batcher(Actor[Save | str]):
        async def started(self):
            self.replies = []
            self.context.send_every(0.2, "flush")

        @handles(Save)
        def save(self, msg):
            self.replies.append(self.context.later(msg))
            return self.replies[-1]

        @handles(str)
        def flush(self, msg):
            while self.replies:
                self.replies.pop().set(None)

    class Front(Store):
        async def started(self):
            self.batcher = await self.context.spawn(Batcher)

        @handles(Save)
        async def save(self, msg):
            await self.batcher.ask(msg)
            self.rows.append(msg.row)

    disk = []
    async with open_system() as system:
        await system.spawn(Front, disk, name="store")
        await system.spawn(Worker, 3, 1)
    assert (disk, system.report.is_healthy()) == ([0, 1, 2], True)
    assert trio.current_time() < 3.5


@pytest.mark.parametrize("how", ["stop", "drain", "wait_stopped"])
async def test_handler_that_waits_for_its_own_child_is_still_work(autojump_clock, how):
    async def once(inbox):
        async for _ in inbox:
            await trio.sleep(1)
            return

    async def serve(inbox, store):
        async for number in inbox:
            (child := await inbox.context.spawn(once)).tell(number)
            await trio.sleep(0.1)
            await getattr(child, how)()
            store.tell(Save(number))

    disk = []
    async with open_system() as system:
        feed(await system.spawn(serve, await system.spawn(Store, disk)), 4)
    assert (disk, system.report.is_healthy()) == (list(range(4)), True)


async def test_service_that_waits_for_a_stop_does_not_delay_it_and_still_finishes(autojump_clock):
    class Room(Actor):
        async def started(self):
            self.context.start_service(self.watch)

        async def watch(self):
            await member.wait_stopped()
            await trio.sleep(1)
            events.append("left")

    events = []
    async with open_system() as system:
        member = await system.spawn(Store, [])
        await system.spawn(Room)
    assert (events, system.report.is_healthy()) == (["left"], True)
    assert trio.current_time() < 3
