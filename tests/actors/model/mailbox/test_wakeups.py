"""A fast receiver wakes its blocked senders together, except in a test system. So these use `open_system`."""

from collections import Counter
from contextlib import asynccontextmanager, suppress

import pytest
import trio
import trio.testing

from actors import Actor, ActorStopped, AskCycle, Inbox, Mailbox, MailboxFull, Request, handles, open_system

LIMIT = 200
SENDERS = 20


class Clock:
    """Real time as the system reads it. Each handled message takes 5 µs, so a slice has ten."""

    now = 0.0

    def __call__(self):
        return self.now


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr("actors._model.core._loop.perf_counter", clock := Clock())
    return clock


class Log(list):
    """The handled messages. `on_message` runs in each handler, and an async handler awaits its result."""

    def __init__(self, clock):
        self.clock, self.on_message = clock, lambda msg: None

    def handle(self, msg):
        self.clock.now += 5e-6
        self.append(msg)
        return self.on_message(msg)


class Plain(Actor[tuple]):
    def __init__(self, log):
        self.log = log

    @handles(tuple)
    def handle(self, msg):
        self.log.handle(msg)


class Async(Actor[tuple]):
    def __init__(self, log):
        self.log = log

    @handles(tuple)
    async def handle(self, msg):
        if (wait := self.log.handle(msg)) is not None:
            await wait


async def function(inbox: Inbox[tuple], log):
    async for msg in inbox:
        if (wait := log.handle(msg)) is not None:
            await wait


async def send_in_bulk(ref, name):
    """Send two messages without yielding. If the first blocks, the second comes from a bulk sender."""
    await ref.send(("first", name))
    await ref.send((name, 0))


kinds = pytest.mark.parametrize("body", [Plain, Async, function])


@asynccontextmanager
async def full_mailbox(body, log):
    """Yield the ref of an actor that has yet to read its full mailbox, and a nursery."""
    async with open_system() as system, trio.open_nursery() as nursery:
        ref = await system.spawn(body, log, mailbox=Mailbox(LIMIT))
        for number in range(LIMIT):
            ref.tell(("backlog", number))
        yield ref, nursery


class Steps(trio.abc.Instrument):
    def __init__(self):
        self.count = Counter()

    def before_task_step(self, task):
        self.count[task.name] += 1


@kinds
async def test_many_senders_rarely_block_and_keep_their_order_and_the_limit(body, clock):
    log, steps, depths, sent = Log(clock), Steps(), [], Counter()

    async def send_all(name):
        for number in range(500):
            await ref.send((name, number))
            sent[name] += 1
            depths.append(LIMIT + sent.total() - len(log))

    trio.lowlevel.add_instrument(steps)
    async with full_mailbox(body, log) as (ref, nursery):
        for name in range(SENDERS):
            nursery.start_soon(send_all, name, name="sender")
    assert all([number for sender, number in log if sender == name] == [*range(500)] for name in range(SENDERS))
    assert max(depths) <= LIMIT
    assert steps.count["sender"] < len(log) / 4


@kinds
async def test_no_sender_keeps_the_free_space_to_itself(body, clock):
    log = Log(clock)

    async def send_forever(name):
        while len(log) < 30_000:
            await ref.send((name, 0))

    async with full_mailbox(body, log) as (ref, nursery):
        for name in range(SENDERS):
            nursery.start_soon(send_forever, name)
    assert max(Counter(name for name, _ in log).values()) < len(log) / 5


@kinds
async def test_a_sender_that_yields_between_messages_is_not_delayed_with_the_bulk_senders(body, clock):
    log = Log(clock)

    async def send_forever(name):
        while len(log) < 20_000:
            await ref.send((name, 0))
            if name == "service":
                await trio.lowlevel.checkpoint()

    async with full_mailbox(body, log) as (ref, nursery):
        for name in (*range(6), "service"):
            nursery.start_soon(send_forever, name)
    assert log.count(("service", 0)) > len(log) / 30  # It sends once in a slice or two, each of ten messages.


@kinds
async def test_slow_senders_do_not_hold_the_event_loop_to_fill_the_mailbox(body, clock):
    log, runs = Log(clock), Counter()

    async def send_forever(name):
        while len(log) < 3000:
            clock.now += 50e-6
            await ref.send((name, 0))
            runs[name, len(log)] += len(log) > 1000  # The first bursts show how slow the senders are.

    async with full_mailbox(body, log) as (ref, nursery):
        for name in range(6):
            nursery.start_soon(send_forever, name)
    assert max(runs.values()) <= 35


@kinds
@pytest.mark.parametrize("is_frozen", [False, True])
async def test_an_admitted_sender_resumes_within_a_millisecond_of_a_busy_receiver(body, clock, is_frozen):
    log, waits = Log(Clock() if is_frozen else clock), []

    def stay_busy(msg):
        if len(waits) < SENDERS:
            with suppress(MailboxFull):
                ref.tell(msg)

    log.on_message = stay_busy

    async def send(name):
        await send_in_bulk(ref, name)
        waits.append(len(log))

    async with full_mailbox(body, log) as (ref, nursery):
        for name in range(SENDERS):
            nursery.start_soon(send, name)
    assert SENDERS * 4 < max(waits) <= (24 * 64 if is_frozen else 3 * SENDERS + 200)


@pytest.mark.parametrize("body", [Async, function])
async def test_senders_do_not_wait_for_a_suspended_receiver(body, clock):
    log, returned, seen = Log(clock), [], []

    async def suspend():
        await trio.testing.wait_all_tasks_blocked()
        seen.append(len(returned))

    async def send(name):
        await send_in_bulk(ref, name)
        returned.append(name)

    log.on_message = lambda msg: suspend() if msg == ("backlog", 90) else None
    async with full_mailbox(body, log) as (ref, nursery):
        for name in range(SENDERS):
            nursery.start_soon(send, name)
    assert seen == [SENDERS]


@kinds
async def test_a_send_is_either_cancelled_or_delivered(body, clock):
    log, scope, delivered = Log(clock), trio.CancelScope(), []
    log.on_message = lambda msg: scope.cancel() if msg == ("backlog", 150) else None

    async def send(name):
        await send_in_bulk(ref, name)
        delivered.append(name)

    async with full_mailbox(body, log) as (ref, _):
        with scope:
            async with trio.open_nursery() as senders:
                for name in range(100):
                    senders.start_soon(send, name)
    assert 10 < len(delivered) < 100
    assert sorted(name for name, _ in log if name not in ("backlog", "first")) == sorted(delivered)


@kinds
async def test_admitted_sends_succeed_if_the_receiver_then_stops(body, clock):
    log, results = Log(clock), Counter()
    log.on_message = lambda msg: nursery.start_soon(ref.kill) if msg == ("backlog", 150) else None

    async def send(name):
        try:
            await send_in_bulk(ref, name)
            results["sent"] += 1
        except ActorStopped:
            results["refused"] += 1

    async with full_mailbox(body, log) as (ref, nursery):
        for name in range(100):
            nursery.start_soon(send, name)
    assert results.total() == 100
    assert 10 < results["sent"] <= len(log)


async def test_a_receiver_can_ask_a_sender_whose_message_it_has_admitted(clock):
    log, answers = Log(clock), {}

    class Name(Request[int]):
        pass

    class Sender(Actor[int | Name]):
        @handles(int)
        async def send(self, msg):
            self.name = msg
            await send_in_bulk(ref, msg)

        @handles(Name)
        def get(self, msg):
            return self.name

    async def ask_all():
        for name, sender in enumerate(senders):
            try:
                answers[name] = await sender.ask(Name())
            except AskCycle:
                answers[name] = None

    async with open_system() as system:
        senders = [await system.spawn(Sender) for _ in range(SENDERS)]
        ref = await system.spawn(Async, log, mailbox=Mailbox(LIMIT))
        log.on_message = lambda msg: ask_all() if msg == ("backlog", 90) else None
        for number in range(LIMIT):
            ref.tell(("backlog", number))
        for name, sender in enumerate(senders):
            sender.tell(name)
        await trio.testing.wait_all_tasks_blocked()
    assert answers == {name: name for name in range(SENDERS)}


@kinds
async def test_a_lone_sender_can_collect_the_results_of_each_slice(body, clock):
    log, batches = Log(clock), []
    results, collected = trio.open_memory_channel(25)
    log.on_message = results.send_nowait
    async with full_mailbox(body, log) as (ref, _):
        for number in range(3000):
            await ref.send(("sender", number))
            batches += [[collected.receive_nowait() for _ in range(collected.statistics().current_buffer_used)]]
        log.on_message = lambda msg: None
    assert max(map(len, batches)) <= 2 * 11  # Trio may reverse a round.
