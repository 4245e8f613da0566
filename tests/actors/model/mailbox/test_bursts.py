"""Senders that give their recipients no turn: bursts of broadcasts, the hooks of a shutdown, and loops of retries."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import (
    Actor,
    ActorStopped,
    Exit,
    Lagged,
    Mailbox,
    MailboxFull,
    MessageDropped,
    System,
    Topic,
    batched,
    handles,
    method,
    open_system,
)


class Sink(Actor):
    def __init__(self, seen: list[Any], pause: float = 0) -> None:
        self.seen, self.pause = seen, pause

    @method
    def plain(self, number: int) -> None:
        self.seen.append(number)

    @method
    async def slow(self, number: int) -> None:
        await trio.sleep(self.pause)
        self.seen.append(number)

    @method(concurrent=1)
    async def overlapping(self, number: int) -> None:
        await trio.sleep(self.pause)
        self.seen.append(number)

    @batched(100)
    def batch(self, numbers: list[int]) -> None:
        self.seen += numbers

    @method(control=True)
    async def urgent(self, number: int) -> None:
        await trio.lowlevel.checkpoint()
        self.seen.append(number)

    @method
    async def echo(self, number: int) -> int:
        return number

    @method
    async def one(self) -> AsyncIterator[int]:
        yield 1

    @handles(Lagged)
    def lagged(self, msg: Lagged) -> None:
        self.seen.append(f"missed {msg.missed}")


def topic_of(*refs: Any) -> Topic[Any]:
    topic = Topic[Any]("numbers")
    for ref in refs:
        topic.subscribe(ref)
    return topic


@pytest.mark.parametrize("kind", ["plain", "slow", "overlapping", "batch"])
async def test_an_idle_subscriber_gets_a_whole_burst(system: System, kind: str) -> None:
    seen: list[int] = []
    topic = topic_of(await system.spawn(Sink, seen))
    assert {topic.publish(getattr(Sink, kind)(number)) for number in range(1100)} == {1}
    await system.wait_idle()
    assert seen == list(range(1100))


async def test_a_pool_takes_a_burst_as_a_subscriber_and_from_its_broadcast(system: System) -> None:
    seen: list[int] = []
    pool = await system.pool(Sink, seen, size=2)
    assert {pool.broadcast(Sink.plain(number)) for number in range(1100)} == {2}
    await system.wait_idle()
    topic = topic_of(pool)
    assert {topic.publish(Sink.plain(number)) for number in range(2200)} == {1}
    await system.wait_idle()
    assert len(seen) == 4400


async def test_a_subscriber_that_needs_only_turns_gets_the_next_burst_too(system: System) -> None:
    seen: list[int] = []
    topic = topic_of(await system.spawn(Sink, seen))
    for first in (0, 1500):
        for number in range(first, first + 1500):
            topic.publish(Sink.plain(number))
        for _ in range(4):
            await trio.lowlevel.checkpoint()
    await system.wait_idle()
    assert seen == list(range(3000))


@pytest.mark.parametrize(("mailbox", "held"), [(Mailbox(), 10_000), (Mailbox(10), 10), (Mailbox(1000, "reject"), 1000)])
async def test_a_burst_is_bounded(system: System, mailbox: Mailbox, held: int) -> None:
    ref = await system.spawn(Sink, [], mailbox=mailbox)
    topic = topic_of(ref)
    assert sum(topic.publish(Sink.plain(number)) for number in range(held + 5)) == ref.depth == held
    assert topic.missed(ref) == 5


@pytest.mark.parametrize("kind", ["slow", "overlapping"])
async def test_a_slow_subscriber_stays_at_its_limit_and_still_answers(system: System, kind: str) -> None:
    ref = await system.spawn(Sink, [], 1)
    topic, message = topic_of(ref), getattr(Sink, kind)(0)

    async def publish() -> None:
        while True:
            topic.publish(message)
            await trio.sleep(0.3)

    for _ in range(1000):
        topic.publish(message)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(publish)
        await trio.sleep(20)
        assert ref.depth <= 1001
        assert topic.missed(ref) > 40
        with trio.fail_after(5):
            await ref.send(message)
        nursery.cancel_scope.cancel()
    await ref.kill()


class Session(Actor):
    def __init__(self, report: Any, number: int) -> None:
        self.report, self.number = report, number

    async def stopping(self, reason: Exit) -> None:
        self.report(self.number)


@pytest.mark.parametrize("how", ["tell", "publish"])
@pytest.mark.parametrize("kind", ["plain", "overlapping"])
async def test_a_full_mailbox_takes_the_messages_of_hooks_in_a_shutdown(
    autojump_clock: object, how: str, kind: str
) -> None:
    seen: list[int] = []
    async with open_system() as system:
        sink = await system.spawn(Sink, seen, mailbox=Mailbox(2))
        deliver = sink.tell if how == "tell" else topic_of(sink).publish
        for number in range(40):
            await system.spawn(Session, lambda n: deliver(getattr(Sink, kind)(n)), number, needs=[sink])
    assert sorted(seen) == list(range(40))
    assert system.report.is_healthy()


async def test_send_waits_for_the_slowest_subscriber(system: System) -> None:
    slow: list[int] = []
    fast: list[int] = []
    topic = topic_of(await system.spawn(Sink, slow, 1, mailbox=Mailbox(2)), await system.spawn(Sink, fast))
    began = trio.current_time()
    assert [await topic.send(Sink.slow(number)) for number in range(10)] == [2] * 10
    assert trio.current_time() - began == pytest.approx(7)
    await system.wait_idle()
    assert slow == fast == list(range(10))


async def test_a_cancelled_send_has_reached_those_with_space_and_the_others_hear_of_the_gap(system: System) -> None:
    slow: list[Any] = []
    fast: list[int] = []
    topic = Topic[Any]("numbers")
    topic.subscribe_lagged(await system.spawn(Sink, slow, 1, mailbox=Mailbox(1)))
    topic.subscribe(await system.spawn(Sink, fast))
    with trio.move_on_after(0.5):
        for number in range(3):
            await topic.send(Sink.slow(number))
    assert await topic.send(Sink.slow(3)) == 2
    await system.wait_idle()
    assert (slow, fast) == ([0, 1, "missed 1", 3], [0, 1, 2, 3])


async def test_send_skips_a_subscriber_that_stops_or_rejects(system: System) -> None:
    stopping, rejecting = [await system.spawn(Sink, [], 1, mailbox=Mailbox(1, each)) for each in ("wait", "reject")]
    topic = topic_of(stopping, rejecting)
    for number in range(2):
        assert await topic.send(Sink.slow(number)) == 2
        await wait_all_tasks_blocked()

    async def stop() -> None:
        await trio.sleep(0.5)
        await stopping.kill()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(stop)
        assert await topic.send(Sink.slow(2)) == 0
    assert topic.missed(rejecting) == 1


async def test_send_from_outside_is_refused_once_a_shutdown_has_begun(autojump_clock: object) -> None:
    async with open_system() as system:
        topic = topic_of(await system.spawn(Sink, [], 1))
        await topic.send(Sink.slow(0))
        system.drain()
        with pytest.raises(ActorStopped):
            await topic.send(Sink.slow(1))


async def test_send_without_subscribers_is_a_checkpoint() -> None:
    with trio.testing.assert_checkpoints():
        assert await Topic[int]("numbers").send(1) == 0


async def test_a_loop_of_asks_does_not_overflow_a_control_queue() -> None:
    seen: list[int] = []
    async with open_system() as system:
        parser, monitor = await system.spawn(Sink, []), await system.spawn(Sink, seen)
        for number in range(500):
            monitor.tell(Sink.urgent(await parser.ask(Sink.echo(number))))
    assert seen == list(range(500))


class Visitor(Sink):
    def __init__(self, key: int, seen: list[int]) -> None:
        super().__init__(seen)


async def test_a_loop_of_sends_to_many_keys_lets_them_run(system: System) -> None:
    seen: list[int] = []
    visitors = await system.per_key(Visitor, seen)
    for number in range(2000):
        await visitors.send(number % 20, Sink.plain(number))
        assert number - len(seen) < 500


async def read_one(ref: Any) -> None:
    async with ref.stream(Sink.one()) as items:
        assert [item async for item in items] == [1]


REQUESTS = {"ask": lambda ref: ref.ask(Sink.echo(1)), "send": lambda ref: ref.send(Sink.echo(1)), "stream": read_one}


@pytest.mark.parametrize(
    ("how", "policy"),
    [("ask", "reject"), ("ask", "drop_newest"), ("send", "reject"), ("stream", "reject"), ("stream", "drop_newest")],
)
async def test_a_retry_of_a_refused_request_lets_the_receiver_run(system: System, how: str, policy: Any) -> None:
    ref = await system.spawn(Sink, [], mailbox=Mailbox(1, policy))
    ref.tell(Sink.echo(0))
    for _ in range(500):
        try:
            await REQUESTS[how](ref)
            return
        except MailboxFull, MessageDropped:
            pass
    pytest.fail("The receiver has had no turn")


@pytest.mark.parametrize("how", ["ask", "send"])
async def test_a_retry_at_max_keys_lets_another_task_free_a_key(system: System, how: str) -> None:
    visitors = await system.per_key(Visitor, [], max_keys=1)
    await visitors.ask(0, Sink.echo(0))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(visitors.drain, 0)
        for _ in range(2000):
            try:
                await getattr(visitors, how)(1, Sink.echo(1))
                break
            except MailboxFull:
                pass
    assert visitors.keys == (1,)


async def test_only_the_first_gap_of_a_subscriber_is_logged_as_an_error(system: System, caplog) -> None:
    topic = topic_of(await system.spawn(Sink, [], name="display", mailbox=Mailbox(2)))
    topic.subscribe_lagged(await system.spawn(Sink, [], mailbox=Mailbox(2)))
    for number in range(10):
        topic.publish(Sink.plain(number))
    [record] = [record for record in caplog.records if record.levelname in ("WARNING", "ERROR")]
    assert record.levelname == "ERROR"
    assert "/display" in record.getMessage()
