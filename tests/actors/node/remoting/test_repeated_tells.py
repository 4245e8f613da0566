"""A reconnect repeats the tells that a broken link has lost, and what cannot be repeated counts as lost."""

import random
from contextlib import suppress
from dataclasses import dataclass

import msgspec
import pytest
import trio
from opentelemetry.sdk.trace import TracerProvider

from actors import ActorCrashed, Child, Inbox, MailboxFull, one_for_one
from actors._model.core._internals import core_of
from actors.node._remoting import _sent_tells
from actors.node._remoting._session_manager import SessionOffer
from actors.tracing import OpenTelemetryTracer
from tests._scale import scaled
from tests.actors._systems import Doer, DoNow
from tests.actors.node._pair import Ask, Fail, Note, Recorder, Watch, open_pair
from tests.actors.node.remoting.test_sessions import exported
from tests.actors.node.remoting.test_trace_context import HandlerActor, Record, request
from tools.conformance import ROOT
from transport._framing._bundle import read_bundle
from transport._framing._frame import Operation, read_frame


def swallow(cable, *ends):
    """Discard what these ends write, where 0 is the sender and 1 is the receiver."""
    for end in ends:
        stream = cable.streams[end].send_stream

        async def discard(stream=stream):
            stream.get_data_nowait()

        stream.send_all_hook = discard


def cut(cable):
    """Break the connection, and discard what is in transit."""
    for stream in cable.streams:
        with suppress(trio.WouldBlock):
            stream.send_stream.get_data_nowait()
    cable.cut()


async def reconnect(cable):
    await trio.sleep(0.1)
    cut(cable)
    await trio.sleep(0.1)
    cable.plug()


def lost(system):
    return core_of(system).losses.count


@pytest.mark.parametrize("ends", [(0,), (1,), (0, 1)], ids=["tells", "confirmations", "both"])
async def test_each_tell_arrives_once_and_in_order(autojump_clock, ends):
    log = []
    async with open_pair() as pair:
        ref = await exported(pair, log)
        for number in range(30):
            if number == 10:
                swallow(pair.cable, *ends)
            if number == 20:
                await reconnect(pair.cable)
            await ref.send(Note(number, bytes(20_000 if number % 4 == 0 else 0)))
            await trio.sleep(0.001)
        await ref.ask(Ask(30))
    assert (log, lost(pair.here)) == (list(range(31)), 0)


@pytest.mark.tenure_simulation(seeds=scaled(3, 40), check_replay=False)
async def test_tells_in_both_directions_survive_cuts_and_handovers_at_any_time(simulation):
    logs = [], []

    async def send(ref):
        for number in range(100):
            await ref.send(Note(number, bytes(random.choice((0, 0, 0, 20_000)))))
            await trio.sleep(random.choice((0, 0, 0.1)))

    async with open_pair(a_patience=20, b_patience=20) as pair:
        pair.a.export(await pair.here.spawn(Recorder, logs[1]), "recorder")
        refs = await exported(pair, logs[0]), await pair.b.find("recorder", Recorder, at="a")
        async with trio.open_nursery() as nursery:
            for ref in refs:
                nursery.start_soon(send, ref)
            for _ in range(10):
                swallow(pair.cable, *random.choice([(), (0,), (1,), (0, 1)]))
                await trio.sleep(random.uniform(0, 0.1))
                if random.random() < 0.6:
                    cut(pair.cable)
                pair.cable.plug(turned=random.random() < 0.3, max_delay=0.05)
                await trio.sleep(random.uniform(0, 0.5))
        await trio.sleep(10)
        await reconnect(pair.cable)
        await trio.sleep(10)
    assert logs == (list(range(100)), list(range(100)))


@dataclass
class Prices:
    cents: list[int]


async def test_a_repeated_tell_has_the_value_that_was_sent(autojump_clock):
    log = []

    async def shop(inbox: Inbox[Prices | Note]) -> None:
        async for message in inbox:
            log.append(message)  # noqa: PERF401

    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(shop), "shop")
        ref, prices = await pair.find("shop", shop), Prices([1])
        ref.tell(Note(1))  # so that the next link gives the classes other numbers
        ref.tell(prices)
        await trio.sleep(0.1)
        swallow(pair.cable, 0)
        ref.tell(prices)
        prices.cents.clear()
        await reconnect(pair.cable)
        await trio.sleep(0.1)
    assert log == [Note(1), Prices([1]), Prices([1])]


async def test_the_exit_of_a_sender_follows_its_repeated_tells(autojump_clock):
    log = []
    async with open_pair() as pair:
        ref, doer = await exported(pair, log), await pair.here.spawn(Doer, name="doer")
        await doer.ask(DoNow(lambda _: ref.tell(Watch())))
        await trio.sleep(0.1)
        swallow(pair.cable, 0)
        await doer.ask(DoNow(lambda _: ref.tell(Note(1))))
        await doer.stop()
        await reconnect(pair.cable)
        await trio.sleep(0.1)
    assert log == [1, ("//a/doer", "stopped")]


@pytest.mark.parametrize("is_back", [True, False])
async def test_a_node_that_leaves_waits_for_a_reconnect(autojump_clock, caplog, is_back):
    log = []
    async with open_pair() as pair:
        ref = await exported(pair, log)
        swallow(pair.cable, 0)
        ref.tell(Note(1))
        await trio.sleep(0.1)
        pair.cable.cut()
        await trio.sleep(0.1)
        ref.tell(Note(2))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pair.a.leave)
            await trio.sleep(0.3)
            if is_back:
                pair.cable.plug()
    assert (log, lost(pair.here)) == (([1, 2], 0) if is_back else ([], 2))
    assert ("//b/recorder lost a message (Note)" in caplog.text) != is_back


async def test_a_shutdown_that_begins_during_a_disconnect_keeps_the_session_for_its_backlog(autojump_clock):
    log = []

    async def reporter(inbox: Inbox[int], ref) -> None:
        async for number in inbox:
            await trio.sleep(1)
            ref.tell(Note(number))

    async def plug_later(cable):
        await trio.sleep(0.5)
        cable.plug()

    async with trio.open_nursery() as nursery, open_pair() as pair:
        (await pair.here.spawn(reporter, await exported(pair, log))).tell(1)
        pair.cable.cut()
        await trio.sleep(0.1)
        nursery.start_soon(plug_later, pair.cable)
    assert log == [1]


@pytest.mark.parametrize("fate", ["stays away", "restarts", "is awaited at the shutdown"])
async def test_only_unconfirmed_tells_count_as_lost(autojump_clock, caplog, fate):
    async with open_pair(a_patience=60 if fate == "is awaited at the shutdown" else 1) as pair:
        ref = await exported(pair, [])
        ref.tell(Note(1))
        await trio.sleep(0.1)
        swallow(pair.cable, 0)
        ref.tell(Note(2))
        ref.tell(Note(3))
        await trio.sleep(0.1)
        pair.cable.cut()
        if fate == "restarts":
            pair.b.sessions_.begin_anew()
            pair.cable.plug()
        if fate != "is awaited at the shutdown":
            await ref.wait_stopped()
    assert (lost(pair.here), pair.here.dead_letters.count) == (2, 0)
    assert "lost a message (Note) whose delivery its node has not confirmed" in caplog.text


async def test_a_receiver_that_leaves_confirms_its_last_tells(autojump_clock):
    log = []
    async with open_pair() as pair:
        ref = await exported(pair, log)
        ref.tell(Note(1))
        await trio.sleep(0.001)
        await pair.b.leave()
        await ref.wait_stopped()
    assert (log, lost(pair.here)) == ([1], 0)


async def test_a_tell_to_an_actor_that_its_nodes_shutdown_has_stopped_is_lost(autojump_clock, caplog):
    async with open_pair() as pair:
        ref, dismissed = await exported(pair, []), await exported(pair, [], "dismissed")
        await pair.there.find("/dismissed", Recorder).stop()
        pair.there.service.group.spawn_service(trio.sleep, 2)  # The end of the shutdown would cancel this block.
        pair.there.stop()
        await trio.sleep(1)
        dismissed.tell(Note(1))
        ref.tell(Note(2))
        assert lost(pair.here) == 1
        assert "//b/recorder lost a message (Note)" in caplog.text


async def test_tells_to_a_crashed_actor_are_lost_on_either_node(autojump_clock):
    async with open_pair() as pair:
        supervisor = await pair.there.supervise(one_for_one())
        local = await supervisor.start(Child(Recorder, [], restart="temporary"))
        pair.b.export(local, "recorder")
        ref = await pair.find("recorder", Recorder)
        swallow(pair.cable, 1)
        with pytest.raises(ActorCrashed):
            await local.ask(Fail())
        await local.wait_stopped()
        ref.tell(Note(1))
        await reconnect(pair.cable)
        await ref.wait_stopped()
        ref.tell(Note(2))
        assert (lost(pair.here), lost(pair.there)) == (1, 1)


async def test_a_repeated_tell_keeps_its_trace_and_baggage(autojump_clock):
    seen = []
    async with open_pair(tracer=OpenTelemetryTracer(TracerProvider())) as pair:
        pair.b.export(await pair.there.spawn(HandlerActor, seen), "recorder")
        ref = await pair.find("recorder", HandlerActor)
        swallow(pair.cable, 0)
        with request("tenant", 2):
            ref.tell(Record())
        ref.tell(Record())
        await reconnect(pair.cable)
        await trio.sleep(0.1)
    assert seen == [("tenant", 2, "x"), (None, 0, None)]


async def test_a_sender_waits_while_too_much_is_unconfirmed(autojump_clock, monkeypatch):
    monkeypatch.setattr(_sent_tells, "MAX_RETAINED_BYTES", 1 << 20)
    log = []
    async with open_pair() as pair:
        ref, replies = await exported(pair, log), pair.cable.streams[1].send_stream
        deliver, is_open = replies.send_all_hook, trio.Event()

        async def deliver_later():
            await is_open.wait()
            await deliver()

        async def fill():
            for number in range(200):
                ref.tell(Note(number, bytes(10_000)))
                await trio.sleep(0.001)

        replies.send_all_hook = deliver_later
        with pytest.raises(MailboxFull):
            await fill()
        assert 100 <= len(log) < 140
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ref.send, Note(len(log)))
            await trio.sleep(0.1)
            is_open.set()
        await trio.sleep(0.1)
        assert log == list(range(len(log)))
        assert not pair.a.home_.sessions["b"].sent_tells


def test_frames_of_format_1_1_are_read():
    """Never regenerate the fixture."""
    control, _ = read_bundle((ROOT / "tests" / "formats" / "wire-1.1").read_bytes())
    offer, received, draining = (read_frame(data, 0.0) for data in control)
    operations = offer.operation, received.operation, draining.operation
    assert operations == (Operation.SESSION, Operation.RECEIVED, Operation.DRAINING)
    assert msgspec.msgpack.decode(offer.meta, type=SessionOffer) == SessionOffer(7, 9, counts_tells=True)
    assert _sent_tells.read_counts(received.meta) == (70_000, 3)
