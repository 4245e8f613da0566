"""A ref that is passed on to a third node works through the nodes that passed it on."""

import gc
import random
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from itertools import combinations, pairwise

import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    AnyRef,
    Child,
    Inbox,
    Mailbox,
    MailboxFull,
    MessageRefused,
    Ref,
    Request,
    handles,
    one_for_one,
)
from actors.node import (
    DeliveryUnknown,
    GetNode,
    Node,
    NodeActor,
    NodeSettings,
    NotDelivered,
    NotGranted,
    NotSerializable,
    RemoteFailure,
)
from actors.testing import eventually, open_probe, open_test_system
from tests.actors.node._pair import Ask, ControlledConnection, Fail, Note, Recorder, Slowly, Watch, WrongAnswer
from tests.actors.node._ref_actors import Count, CountOf, Join, Leave, Line, Members, Room, RoomMessage, Self
from tests.actors.node.remoting.test_exit_order import numbers, spawn_collector


@dataclass
class Typed:
    ref: Ref[Note | Ask | Slowly | Fail | WrongAnswer | Watch | RoomMessage]


@dataclass
class OnlyAsk:
    ref: Ref[Ask]


@dataclass
class OnlyWatch:
    ref: AnyRef


@dataclass
class Bare:
    ref: Ref


class Receiver(Actor[Typed | OnlyAsk | OnlyWatch | Bare]):
    def __init__(self, received):
        self.received = received

    async def __call__(self, inbox):
        async for message in inbox:
            await self.received.send(message.ref)


class Network:
    """Nodes with one-letter names, and their connections by the names of both ends."""

    def __init__(self):
        self.systems, self.nodes, self.node_actors, self.links = {}, {}, {}, {}
        self.deliver, self.received = trio.open_memory_channel(1)

    async def pass_on(self, ref, route, carrier=Typed):
        """Send `ref` along the nodes of `route`, and return it as the last one receives it."""
        for sender, receiver in pairwise(route):
            (await self.nodes[sender].find("receiver", Receiver, at=receiver)).tell(carrier(ref))
            ref = await self.received.receive()
        return ref

    async def recorder(self, route="abc", **options):
        """Return the log, the local ref and the relayed ref of a new actor on node a."""
        log = []
        supervisor = await self.systems["a"].supervise(one_for_one())
        local = await supervisor.start(Child(Recorder, log, **options))
        return log, local, await self.pass_on(local, route)

    async def count_refs(self):
        await trio.sleep(0.5)
        gc.collect()
        snapshots = [await actor.ask(GetNode()) for actor in self.node_actors.values()]
        return sum(peer.refs for snapshot in snapshots for peer in snapshot.peers)


@asynccontextmanager
async def open_network(*links):
    links, net = links or ("ab", "bc"), Network()
    async with trio.open_nursery() as nursery, AsyncExitStack() as stack:
        for name in sorted(set("".join(links))):
            system = net.systems[name] = await stack.enter_async_context(open_test_system())
            node = net.nodes[name] = Node(NodeSettings(name, grants={"*": ["stop"]}))
            node.export(await system.spawn(Receiver, net.deliver), "receiver")
            net.node_actors[name] = await system.spawn(NodeActor, node)
        for one, other in links:
            net.links[one + other] = ControlledConnection(nursery, net.nodes[one], net.nodes[other], sockets=False)
            net.links[one + other].plug()
        with trio.fail_after(300):
            yield net


async def send_until_blocked(ref):
    """Send numbered lines, and return how many were accepted."""
    for number in range(10_000):
        with trio.move_on_after(0.1) as scope:
            await ref.send(Line(str(number)))
        if scope.cancelled_caught:
            return number
    pytest.fail("there is no backpressure")


async def test_a_registry_returns_the_actors_of_another_node(autojump_clock):
    async with open_network() as net:
        registry, worker = await net.systems["b"].spawn(Room), await open_probe(net.systems["a"], Line)
        await (await net.pass_on(registry, "ba")).ask(Join(worker.ref))
        remote = await net.pass_on(registry, "bc")
        (found,) = await remote.ask(Members())
        assert found.path == f"//a{worker.ref.path}"
        assert await remote.ask(Members()) == [found]
        found.tell(Line("hello"))
        await worker.expect(Line("hello"))
        await remote.ask(Leave(found))
        assert await registry.ask(Count()) == 0


async def test_relayed_messages_and_replies_can_contain_refs(autojump_clock):
    async with open_network() as net:
        room = await net.pass_on(await net.systems["a"].spawn(Room), "abc")
        reply_to = await open_probe(net.systems["c"], Line)
        await room.ask(Join(reply_to.ref))
        room.tell(Line("hello"))
        await reply_to.expect(Line("hello"))
        assert reply_to.sender is room
        assert await room.ask(Members()) == [reply_to.ref]
        assert await room.ask(Self()) is room
        assert await room.ask(CountOf(await net.systems["c"].spawn(Room))) == 0


async def test_small_and_large_messages_keep_their_order(autojump_clock):
    async with open_network("ab", "bc", "cd") as net:
        log, _, ref = await net.recorder("abcd", mailbox=Mailbox(limit=3))
        for number in range(1500):
            await ref.send(Note(number, bytes(0 if number % 100 else 100_000)))
        assert await ref.ask(Ask(1500)) == 1500
        assert log == list(range(1501))


async def test_errors_are_those_of_a_direct_ref(autojump_clock):
    async with open_network("ab", "bc", "cd") as net:
        _, local, ref = await net.recorder("abcd", mailbox=Mailbox(limit=1, policy="reject"))
        with pytest.raises(ActorCrashed) as crash:
            await ref.ask(Fail())
        assert (crash.value.path, crash.value.cause.kind) == (ref.path, "Crash")
        with pytest.raises(NotSerializable, match="its reply cannot be serialized"):
            await ref.ask(WrongAnswer())
        for number in 1, 2:
            ref.tell(Slowly(number))
            await trio.sleep(0.1)
        with pytest.raises(MailboxFull):
            await ref.ask(Ask(3))
        await local.kill()
        with pytest.raises(ActorStopped):
            await ref.ask(Ask(4))
        assert (await ref.wait_stopped()).kind == "killed"


@dataclass
class TimeLeft(Request[float]):
    pass


class Deferring(Actor[Ask | TimeLeft]):
    @handles(Ask)
    def fail(self, msg):
        self.context.later(msg).fail(NotDelivered("//elsewhere/other", "another request failed"))

    @handles(TimeLeft)
    def time_left(self, msg):
        return self.context.deadline - trio.current_time()


async def test_an_error_of_the_actor_does_not_claim_that_a_retry_is_safe(autojump_clock):
    async with open_network() as net:
        ref = await net.pass_on(await net.systems["a"].spawn(Deferring), "abc")
        with pytest.raises(RemoteFailure, match="another request failed"):
            await ref.ask(Ask(1))


async def test_the_relay_must_register_a_class_that_the_ref_does_not_declare(autojump_clock):
    async with open_network() as net:
        ref = await net.pass_on(await net.systems["a"].spawn(Deferring), "abc", Bare)
        with pytest.raises(NotSerializable, match="TimeLeft"):
            await ref.ask(TimeLeft())
        net.nodes["b"].messages.add(TimeLeft, answer=float)
        assert await ref.ask(TimeLeft(), timeout=5) == pytest.approx(5, abs=0.1)


async def test_a_timeout_or_cancellation_cancels_the_handler(autojump_clock):
    async with open_network() as net:
        log, _, ref = await net.recorder()
        with pytest.raises(trio.TooSlowError):
            await ref.ask(Slowly(1, 10), timeout=1)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ref.ask, Slowly(2, 10))
            await eventually(lambda: 2 in log)
            nursery.cancel_scope.cancel()
        await ref.ask(Ask(3))
        assert log == [1, 2, 3]


async def test_requests_that_expire_at_the_relay_are_skipped_and_return_their_credit(autojump_clock):
    async with open_network() as net:
        log, _, ref = await net.recorder()
        net.links["ab"].cut()
        await trio.sleep(0.1)
        with trio.move_on_after(0.1):
            async with trio.open_nursery() as nursery:
                for _ in range(1100):
                    nursery.start_soon(ref.ask, Ask(1))
        net.links["ab"].plug()
        await ref.ask(Ask(2))
        assert log == [2]


async def test_a_full_mailbox_blocks_only_its_own_senders(autojump_clock):
    async with open_network() as net:
        collector, local = await spawn_collector(net.systems["a"], Mailbox(limit=1))
        ref = await net.pass_on(local, "abc")
        count = await send_until_blocked(ref)
        assert count == 2 * 1024
        with pytest.raises(MailboxFull):
            ref.tell(Line("one more"))
        _, _, other = await net.recorder()
        assert await other.ask(Ask(1)) == 1
        collector.gate.set()
        await ref.send(Line("end"))
        assert await collector.finish() == ["busy", *numbers(count)]


async def send_lines(inbox: Inbox[Line], collector, count):
    async for _ in inbox:
        for number in range(count):
            await collector.send(Line(str(number)))


@pytest.mark.parametrize("count", [10, 1500])
@pytest.mark.parametrize("is_pool", [False, True])
async def test_the_exit_follows_the_messages(autojump_clock, count, is_pool):
    async with open_network() as net:
        collector, local = await spawn_collector(net.systems["c"], Mailbox(limit=3))
        system, arguments = net.systems["a"], (send_lines, await net.pass_on(local, "cba"), count)
        worker = await (system.pool(*arguments, size=1) if is_pool else system.spawn(*arguments))
        ref = await net.pass_on(worker, "abc")
        collector.context.watch(ref)
        ref.tell(Line("go"))
        await trio.sleep(1)
        await worker.drain()
        await ref.wait_stopped()
        assert await collector.finish() == ["busy", *numbers(count)]


async def test_a_relayed_pool_uses_all_of_its_members(autojump_clock):
    async with open_network() as net:
        pool = await net.systems["a"].pool(Recorder, log := [], size=3)
        ref = await net.pass_on(pool, "abc")
        async with trio.open_nursery() as nursery:
            for number in 1, 2, 3:
                nursery.start_soon(ref.ask, Slowly(number))
        assert sorted(log[:3]) == [1, 2, 3]  # All three began before any ended.


@pytest.mark.parametrize(("first", "second"), [(Typed, OnlyAsk), (OnlyAsk, Typed)])
async def test_a_message_needs_the_permission_of_every_hop(autojump_clock, first, second):
    async with open_network() as net:
        at_b = await net.pass_on(await net.systems["a"].spawn(Recorder, []), "ab", first)
        ref = await net.pass_on(at_b, "bc", OnlyWatch)
        with pytest.raises(MessageRefused):
            await ref.ask(Ask(1))
        assert await net.pass_on(at_b, "bc", second) is ref
        with pytest.raises(MessageRefused):
            await ref.ask(Fail())
        for end in ref.stop, ref.drain, ref.kill:
            with pytest.raises(NotGranted):
                await end()
        assert await ref.ask(Ask(1)) == 1


@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize("ring", ["abcba", "abca", "bcdb"])
async def test_a_ref_that_returns_to_a_node_is_the_one_that_it_sent(autojump_clock, ring, is_stopped):
    async with open_network("ab", "bc", "ca", "cd", "db") as net:
        _, local, ref = await net.recorder("a" if ring[0] == "a" else "ab")
        if is_stopped:
            await local.stop()
        for _ in range(20):
            assert await net.pass_on(ref, ring) is ref


@pytest.mark.system
async def test_a_circulating_ref_uses_bounded_memory(autojump_clock):
    async with open_network(*map("".join, combinations("abcd", 2))) as net:
        _, local, ref = await net.recorder("a")
        route, choose = "a", random.Random(0).choice
        for _ in range(200):
            route += choose("abcd".replace(route[-1], ""))
        assert await (await net.pass_on(ref, route)).ask(Ask(1)) == 1
        receivers, routes_without_a_loop = 12, 15
        assert await net.count_refs() <= receivers + routes_without_a_loop
        await local.stop()
        await net.pass_on(await net.systems["a"].spawn(Room), "abcda")  # Replaces each receiver's last message.
        assert await net.count_refs() <= receivers + 3


@pytest.mark.system
async def test_a_long_route_and_a_long_path_fit_into_an_address(autojump_clock):
    route = "a" + "".join(map(chr, range(0x100, 0x140)))
    async with open_network(*map("".join, pairwise(route + "a"))) as net:
        _, local, ref = await net.recorder(route, name="語" * 200)
        assert await ref.ask(Ask(1)) == 1
        assert await net.pass_on(ref, route[-1] + "a") is local


@pytest.mark.parametrize("link", ["ab", "bc"])
@pytest.mark.parametrize("then", ["reconnect", "exit", "loss"])
async def test_either_link_can_break(autojump_clock, link, then):
    async with open_network("ab", "bc", "ac") as net:
        log, local, ref = await net.recorder()
        direct = await net.pass_on(local, "ac")
        assert direct != ref

        async def cut():
            await eventually(lambda: log)
            net.links[link].cut()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(cut)
            with pytest.raises(DeliveryUnknown, match=ref.path):
                await ref.ask(Slowly(1, 10))
        ref.tell(Note(2))
        if then == "reconnect":
            await trio.sleep(0.1)
            net.links[link].plug()
            await ref.ask(Ask(3))
            assert log == [1, 2, 3]
        elif then == "exit":
            await local.kill()
            net.links[link].plug()
            assert (await ref.wait_stopped()).kind == "killed"
        else:
            with pytest.raises(ActorStopped):
                await ref.ask(Ask(3))
            assert (await ref.wait_stopped()).kind == "lost"
            await direct.ask(Ask(4))
            net.links[link].plug()
            await (await net.pass_on(local, "abc")).ask(Ask(5))
            assert log == [1, 4, 5]


async def test_a_relay_that_stops_sends_on_what_it_has_received(autojump_clock):
    async with open_network() as net:
        collector, local = await spawn_collector(net.systems["a"], Mailbox(limit=1))
        ref = await net.pass_on(local, "abc")
        count = await send_until_blocked(ref)
        log, _, other = await net.recorder()

        async def stop():
            await eventually(lambda: log)
            await net.node_actors["b"].stop()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(stop)
            with pytest.raises(DeliveryUnknown):
                await other.ask(Slowly(1, 100))
        assert (await ref.wait_stopped()).kind == "lost"
        collector.gate.set()
        await local.drain()
        assert collector.log == ["busy", *map(str, range(count))]


async def test_a_relay_keeps_working_while_its_system_drains(autojump_clock):
    async with open_network() as net:
        _, _, ref = await net.recorder()

        async def run_relay(task_status):
            async with open_test_system() as system:
                node = net.nodes["d"] = Node(NodeSettings("d"))
                node.export(await system.spawn(Receiver, net.deliver), "receiver")
                await system.spawn(NodeActor, node)
                for name in "bc":
                    ControlledConnection(nursery, node, net.nodes[name], sockets=False).plug()
                task_status.started(await net.pass_on(ref, "cbdc"))
                (await system.spawn(Recorder, [])).tell(Slowly(1, 2))

        async with trio.open_nursery() as nursery:
            through_d = await nursery.start(run_relay)
            assert await through_d.ask(Slowly(1, 1)) == 1
        assert (await through_d.wait_stopped()).kind == "lost"
        assert await ref.ask(Ask(2)) == 2
