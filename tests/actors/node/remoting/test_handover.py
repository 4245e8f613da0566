"""Requests that are in flight while one link replaces another, on a network with random delays."""

import gc
import random

import pytest
import trio

from actors import MailboxFull
from actors.node import DeliveryUnknown, NotDelivered
from tests._scale import scaled
from tests.actors.node._pair import Ask, Note, Recorder, Slowly, open_pair

pytestmark = pytest.mark.tenure_simulation(seeds=scaled(3, 8), check_replay=False)


async def connect(pair, logs):
    """Open a link that the next one will replace, and return a remote recorder for each of `logs`."""
    pair.cable.plug(turned=True, max_delay=0.05)
    await pair.a.wait_for("b")
    for number, log in enumerate(logs):
        pair.b.export(await pair.there.spawn(Recorder, log), f"recorder{number}")
    return [await pair.find(f"recorder{number}", Recorder) for number in range(len(logs))]


@pytest.mark.parametrize("broken", ["neither", "old", "new"])
async def test_every_request_ends(simulation, broken):
    errors = []

    async def ask(ref, seconds):
        try:
            assert await ref.ask(Slowly(1, seconds), timeout=600) == 1
        except (DeliveryUnknown, NotDelivered) as error:
            errors.append(error)

    async with open_pair(plugged=False) as pair, trio.open_nursery() as nursery:
        for number, ref in enumerate(await connect(pair, [[]] * 20)):
            nursery.start_soon(ask, ref, 0.02 * number or 2)
        old = pair.cable.streams
        pair.cable.plug(max_delay=random.choice((0.01, 0.05, 0.1)))
        if broken == "old":  # Only a can complete the close handshake.
            old[0].send_stream.send_all_hook = trio.sleep_forever
        elif broken == "new":
            await trio.sleep(1.5)
            pair.cable.cut()
            await trio.sleep(0.2)
            pair.cable.plug()
    assert broken != "neither" or not errors


async def test_messages_keep_their_order_and_none_is_lost(simulation):
    log = []
    async with open_pair(plugged=False) as pair, trio.open_nursery() as nursery:
        (ref,) = await connect(pair, [log])
        for number in range(60):
            if number == 5:
                pair.cable.plug(max_delay=random.choice((0.01, 0.1)))
            note = Note(number, bytes(random.choice((0, 0, 50_000))))
            if number % 3 == 0:
                nursery.start_soon(ref.ask, Ask(number))
            elif number % 3 == 1:
                await ref.send(note)
            else:
                ref.tell(note)
            await trio.sleep(0.01)
        await ref.ask(Ask(60))
    assert log == list(range(61))


@pytest.mark.tenure_simulation(seeds=1)
async def test_tells_are_buffered_while_a_silent_link_closes(simulation):
    log = []
    async with open_pair(plugged=False) as pair:
        (ref,) = await connect(pair, [log])
        for stream in pair.cable.streams:
            stream.send_stream.send_all_hook = trio.sleep_forever
        pair.cable.plug()
        await trio.sleep(0.5)
        for number in range(1024):
            ref.tell(Note(number))
        with pytest.raises(MailboxFull):
            ref.tell(Note(-1))
        await (await pair.find("recorder0", Recorder)).ask(Ask(1024))
    assert log == list(range(1025))


@pytest.mark.tenure_simulation(seeds=1)
async def test_buffered_tells_outlive_their_ref(simulation):
    log = []
    async with open_pair(plugged=False) as pair:
        refs = await connect(pair, [log])
        pair.cable.cut()
        await trio.sleep(0.2)
        refs.pop().tell(Note(1))
        gc.collect()
        pair.cable.plug()
        await trio.sleep(1)
    assert log == [1]


@pytest.mark.tenure_simulation(seeds=2)
async def test_request_can_be_cancelled_after_a_handover(simulation):
    log = []
    async with open_pair(plugged=False) as pair:
        (ref,) = await connect(pair, [log])
        ref.tell(Slowly(1, 3))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ref.ask, Slowly(2))
            pair.cable.plug()
            await trio.sleep(1)
            nursery.cancel_scope.cancel()
        await trio.sleep(5)
    assert log == [1, -1]


@pytest.mark.tenure_simulation(seeds=scaled(4, 15))
async def test_nodes_that_dial_each_other_agree_on_a_session(simulation):
    async with open_pair(plugged=False) as pair:
        pair.a.export(await pair.here.spawn(Recorder, []), "recorder")
        pair.b.export(await pair.there.spawn(Recorder, []), "recorder")
        pair.cable.plug(turned=True, max_delay=0.1)
        await trio.sleep(random.uniform(0.1, 0.4))
        pair.cable.plug(max_delay=0.001)
        await trio.sleep(30)
        assert (pair.a.others, pair.b.others) == (("b",), ("a",))
        for node, peer in (pair.a, "b"), (pair.b, "a"):
            assert await (await node.find("recorder", Recorder, at=peer)).ask(Slowly(1)) == 1
