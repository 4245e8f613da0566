"""A drain processes the messages whose sends have completed, and a shutdown reports those that come too late."""

import pytest
import trio

from actors import ActorStopped, Child, Inbox, Mailbox, Supervisor, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings
from actors.testing import eventually, open_test_system
from lifecycle import Budget
from tests.actors.node._pair import Ask, ControlledConnection, Note, Recorder, Slowly, open_pair

GRANTS = {"a": ["stop", "spawn"]}
NUMBERS = list(range(100))
HANDLED = []


async def slow(inbox: Inbox[Note]) -> None:
    async for msg in inbox:
        await trio.sleep(0.001)
        HANDLED.append(msg.n)


@pytest.fixture(autouse=True)
def _nothing_handled():
    HANDLED.clear()


async def export_slow(pair, kind="actor"):
    """Return the local and the remote ref of an actor with a small mailbox."""
    if kind == "pool":
        local = await pair.there.pool(slow, size=2, mailbox=Mailbox(10))
    else:
        budget = Budget.root("small", count=3) if kind == "budget" else None
        local = await pair.there.spawn(slow, mailbox=Mailbox(10, budget=budget))
    pair.b.export(local, "slow")
    return local, await pair.find("slow", slow)


@pytest.mark.parametrize("kind", ["actor", "pool", "budget"])
async def test_a_remote_drain_processes_every_completed_send(kind, autojump_clock):
    async with open_pair(b_grants=GRANTS) as pair:
        _, ref = await export_slow(pair, kind)
        for n in NUMBERS:
            await ref.send(Note(n))
        assert (await ref.drain()).kind == "drained"
        assert (sorted(HANDLED) if kind == "pool" else HANDLED) == NUMBERS
        assert pair.there.dead_letters.count == 0


@pytest.mark.parametrize("by", ["drain", "shutdown"])
async def test_the_receiver_drains_the_messages_that_have_arrived(by, autojump_clock):
    async with open_pair() as pair:
        local, ref = await export_slow(pair)
        for n in NUMBERS:
            ref.tell(Note(n))
        await eventually(lambda: HANDLED)
        if by == "drain":
            await local.drain()
    assert HANDLED == NUMBERS


@pytest.mark.parametrize("mode", ["stop", "kill"])
async def test_a_stop_records_the_messages_that_waited_for_space(mode, autojump_clock):
    async with open_pair(b_grants=GRANTS) as pair:
        pair.b.export(await pair.there.spawn(Recorder, [], mailbox=Mailbox(1)), "recorder")
        ref = await pair.find("recorder", Recorder)
        ref.tell(Slowly(1))
        await trio.sleep(0.1)
        for n in NUMBERS:
            ref.tell(Note(n))
        async with trio.open_nursery() as nursery:

            @nursery.start_soon
            async def ask():
                with pytest.raises(ActorStopped):
                    await ref.ask(Ask(1))

            await trio.sleep(0.1)
            await getattr(ref, mode)()
        assert pair.there.dead_letters.count == len(NUMBERS) + (mode == "kill")


async def test_a_drain_follows_the_tells_that_were_buffered_without_a_link(autojump_clock):
    async with open_pair(b_grants=GRANTS) as pair:
        _, ref = await export_slow(pair)
        pair.cable.cut()
        await eventually(lambda: not pair.a.others)
        notes = [Note(n, bytes(100_000)) for n in NUMBERS]  # More than the link's queue holds.
        for note in notes:
            ref.tell(note)
        pair.cable.plug()
        assert (await ref.drain()).kind == "drained"
        assert HANDLED == NUMBERS


async def test_a_proxy_drains_more_messages_than_fit_into_the_remote_mailbox(autojump_clock):
    async with open_pair(b_grants=GRANTS) as pair:
        pair.b.allow(slow)
        ref = await pair.here.spawn(pair.a.remote(slow, at="b", ahead=1100), mailbox=Mailbox(1100))
        for n in range(1100):
            ref.tell(Note(n))
        assert (await ref.drain()).kind == "drained"
        assert list(range(1100)) == HANDLED


class Closing(Recorder):
    async def stopping(self, reason):
        pass


class Lingering(Recorder):
    async def stopping(self, reason):
        await trio.sleep(1)


@pytest.mark.parametrize("body", [Lingering, Closing, Recorder], ids=["stopping", "stopped", "open"])
async def test_a_shutdown_delivers_or_reports_remote_tells(body, caplog, autojump_clock):
    async def hub(inbox: Inbox[Note], ref) -> None:
        async for msg in inbox:
            for _ in range(5):
                ref.tell(msg)

    a, b = Node(NodeSettings("a")), Node(NodeSettings("b"))
    async with trio.open_nursery() as nursery, open_test_system() as here:
        await here.spawn(NodeActor, a)
        async with open_system() as there:
            await there.spawn(NodeActor, b)
            await there.spawn(Lingering, [])  # Keeps the link open.
            b.export(await there.spawn(body, log := [], name="sink"), "sink")
            ControlledConnection(nursery, a, b, sockets=False).plug(max_delay=0.1)
            (await here.spawn(hub, await a.find("sink", body, at="b"), name="hub")).tell(Note(1))
    note = "messages to /sink dropped (stop sending when system.stopping is set"
    is_lost = body is not Recorder
    assert (not there.report.is_healthy(), note in there.report.render(), note in caplog.text) == (is_lost,) * 3
    assert (there.dead_letters.count, len(log)) == ((5, 0) if is_lost else (0, 5))


@pytest.mark.parametrize("depth", [1, 2])
async def test_a_node_that_needs_a_supervised_actor_does_not_delay_the_shutdown(depth, autojump_clock):
    a, b = Node(NodeSettings("a")), Node(NodeSettings("b"))
    async with trio.open_nursery() as nursery, open_test_system() as here:
        await here.spawn(NodeActor, a)
        async with open_test_system() as there:
            child = Child(Recorder, [], name="hub")
            if depth == 2:
                child = Child(Supervisor, one_for_one(), child, name="inner")
            await there.supervise(one_for_one(), child, name="top")
            hub = there.find("/top/hub" if depth == 1 else "/top/inner/hub", Recorder)
            await there.supervise(one_for_one(), Child(NodeActor, b), needs=[hub])
            ControlledConnection(nursery, a, b, sockets=False).plug()
            await b.wait_for("a")
            began = trio.current_time()
        assert trio.current_time() - began < 0.1
