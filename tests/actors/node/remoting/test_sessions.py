"""The effect of disconnects and lost nodes on refs, requests and watches."""

from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import ActorStopped, Exit, Ref, StartFailed, Terminated
from actors.node import DeliveryUnknown, Node, NodeActor, NodeLost, NodeSettings, NodeStopped, NotDelivered
from actors.testing import open_test_system
from tests.actors._systems import Doer, DoNow, outcome_of
from tests.actors.model.core.test_watch import Watcher, watch
from tests.actors.node._pair import Ask, Crash, Note, Pair, Recorder, Slowly, Watch, open_pair
from transport import ListenFailed


async def exported(pair: Pair, log: list[Any], name: str = "recorder") -> Ref[Any]:
    pair.b.export(await pair.there.spawn(Recorder, log, name=name), name)
    ref: Ref[Any] = await pair.find(name, Recorder)
    return ref


async def test_refs_and_watches_survive_reconnect(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    seen: list[Any] = []
    async with open_pair() as pair:
        ref = await exported(pair, log)
        watcher = await pair.here.spawn(Watcher, seen)
        await watch(watcher, ref)
        pair.cable.cut()
        await trio.sleep(0.5)
        assert pair.a.others == ()
        ref.tell(Note(1))  # waits for the next link
        pair.cable.plug()
        assert await ref.ask(Ask(2)) == 2
        assert log == [1, 2]
        assert seen == []
        await pair.there.find("/recorder", Recorder).stop()
        await trio.sleep(0.1)
        assert seen == [(ref, Exit("stopped"))]


async def test_missed_exit_is_replayed_after_reconnect(autojump_clock: trio.abc.Clock) -> None:
    seen: list[Any] = []
    async with open_pair() as pair:
        ref = await exported(pair, [])
        watcher = await pair.here.spawn(Watcher, seen)
        await watch(watcher, ref)
        pair.cable.cut()
        await pair.there.find("/recorder", Recorder).drain()
        await trio.sleep(0.5)
        assert seen == []
        pair.cable.plug()
        await trio.sleep(0.5)
        assert seen == [(ref, Exit("drained"))]


async def test_a_request_on_a_broken_link_has_an_unknown_outcome(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    async with open_pair() as pair:
        ref = await exported(pair, log)
        outcomes: list[Any] = []

        async def ask() -> None:
            outcomes.append(await outcome_of(ref.ask, Slowly(1, 5)))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask)
            await trio.sleep(1)
            pair.cable.cut()
            await wait_all_tasks_blocked()
            assert isinstance(outcomes[0], DeliveryUnknown)
            pair.cable.plug()
        assert await ref.ask(Ask(2)) == 2
        assert log == [1, 2]  # the ask was abandoned, so the handler was cancelled


async def test_unsent_request_raises_not_delivered(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        ref = await exported(pair, [])
        outcomes: list[Any] = []

        async def ask(n: int) -> None:
            outcomes.append(await outcome_of(ref.ask, Ask(n)))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask, 1)
            await trio.lowlevel.checkpoint()  # it is in the outbox, and the writer has not run
            pair.cable.cut()
        assert isinstance(outcomes[0], (NotDelivered, DeliveryUnknown))


async def test_reconnect_timeout_notifies_both_sides_once(autojump_clock: trio.abc.Clock) -> None:
    log: list[Any] = []
    seen: list[Any] = []
    async with open_pair() as pair:
        ref = await exported(pair, log)
        watcher = await pair.here.spawn(Watcher, seen)
        await watch(watcher, ref)
        doer = await pair.here.spawn(Doer, name="doer")
        await doer.ask(DoNow(lambda actor: ref.tell(Watch())))
        await trio.sleep(0.1)
        started = trio.current_time()
        pair.cable.cut()
        exit_ = await ref.wait_stopped()
        assert trio.current_time() - started == pytest.approx(pair.a.settings.patience)
        assert exit_.kind == "lost"
        assert isinstance(exit_.cause, NodeLost)
        await trio.sleep(1)
        assert seen == [(ref, exit_)]
        assert log == [("//a/doer", "lost")]
        with pytest.raises(ActorStopped):
            await ref.ask(Ask(1))
        pair.cable.plug()
        again = await pair.find("recorder", Recorder)
        assert again is not ref
        assert await again.ask(Ask(1)) == 1
        await trio.sleep(10)
        assert len(seen) == 1


async def test_each_disconnect_restarts_reconnect_timeout(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        ref = await exported(pair, [])
        for _ in range(4):
            pair.cable.cut()
            await trio.sleep(0.7 * pair.a.settings.patience)
            pair.cable.plug()
            await pair.a.wait_for("b")
            await pair.b.wait_for("a")
        assert await ref.ask(Ask(1)) == 1


async def test_discarded_session_ends_on_both_sides(autojump_clock: trio.abc.Clock) -> None:
    """One side may time out first. The old refs must then be invalid on both."""
    async with open_pair(b_patience=0.1, a_patience=5.0) as pair:
        ref = await exported(pair, [])
        pair.cable.cut()
        await trio.sleep(1)
        assert ref.alive
        pair.cable.plug()
        assert (await ref.wait_stopped()).kind == "lost"
        assert await (await pair.find("recorder", Recorder)).ask(Ask(1)) == 1


async def test_a_node_that_leaves_is_lost_at_once(
    autojump_clock: trio.abc.Clock, caplog: pytest.LogCaptureFixture
) -> None:
    async with open_pair(there_shutdown_within=30) as pair:
        ref = await exported(pair, [])
        pair.there.service.group.spawn_service(trio.sleep, 20)  # the end of the shutdown would cancel this block
        started = trio.current_time()
        pair.there.stop()
        exit_ = await ref.wait_stopped()
        assert exit_.kind in ("lost", "stopped")
        assert trio.current_time() - started < 0.5
        await trio.sleep(10)
        assert pair.a.others == ()
        assert "Disconnected from node" not in caplog.text


async def test_link_handover_preserves_messages_and_order(
    autojump_clock: trio.abc.Clock,
) -> None:
    log: list[Any] = []
    async with open_pair(plugged=False) as pair:
        pair.cable.plug(turned=True)  # dialed by b, so the link dialed by a replaces it
        await pair.a.wait_for("b")
        ref = await exported(pair, log)
        numbers = iter(range(10_000))
        going = True

        async def ask() -> None:
            while going:
                n = next(numbers)
                assert await ref.ask(Ask(n)) == n
                await trio.sleep(0.001)

        async with trio.open_nursery() as nursery:
            for _ in range(8):
                nursery.start_soon(ask)
            await trio.sleep(0.1)
            pair.cable.plug()
            await trio.sleep(0.5)
            going = False
        assert log == list(range(len(log)))
        assert len(log) > 100


async def test_node_survives_keeper_restart(autojump_clock: trio.abc.Clock) -> None:
    """Exports and remote refs survive a crash of the keeper."""
    async with open_pair() as pair:
        ref = await exported(pair, [])
        keeper = pair.there.find("/net/node", NodeActor)
        keeper._mailbox.cell.child_failed([Crash()])
        await trio.sleep(0.5)
        assert keeper.generation == 2
        pair.cable.plug()
        assert await ref.ask(Ask(1)) == 1


async def test_a_node_that_cannot_listen_does_not_start() -> None:
    async with open_test_system() as system:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        async with listener:
            port: int = listener.socket.getsockname()[1]
            node = Node(NodeSettings("a", listen=[f"tcp://127.0.0.1:{port}"], token=bytes(16)))
            with pytest.raises(StartFailed) as failed:
                await system.spawn(NodeActor, node)
        assert isinstance(failed.value.cause, ListenFailed)
        with pytest.raises(NodeStopped):
            await node.find("recorder", Recorder, at="b")


async def test_terminated_reports_lost_actor(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        ref = await exported(pair, [])
        pair.cable.cut()
        await ref.wait_stopped()
        seen: list[Any] = []
        watcher = await pair.here.spawn(Watcher, seen)
        await watch(watcher, ref)  # after it has terminated
        await wait_all_tasks_blocked()
        ((told, reason),) = seen
        assert isinstance(Terminated(told, reason).reason.cause, NodeLost)
