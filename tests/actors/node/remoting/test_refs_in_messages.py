"""A ref can be a field of a message or reply between nodes."""

import gc
import subprocess
import sys
import weakref
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Generic, TypeVar

import attrs
import pydantic
import pytest
import trio

from actors import (
    Actor,
    ActorStopped,
    AnyRef,
    Child,
    MessageRefused,
    Pool,
    Ref,
    Request,
    handles,
    one_for_one,
)
from actors.app import App
from actors.entities import Entity, open_entities
from actors.mq import PayloadRefused, open_channels
from actors.node import GetNode, Node, NodeActor, NodeSettings, NotGranted, in_process
from actors.testing import eventually, open_probe, open_test_system
from tests.actors.node._pair import ControlledConnection, open_pair
from tests.actors.node._ref_actors import Count, CountOf, Guest, IsSelf, Join, Leave, Line, Members, Room, Self
from transport.wire import ClassUnfit

T = TypeVar("T")


@asynccontextmanager
async def open_room(**options):
    """Yield a pair of nodes, and a's ref to a room on b."""
    async with open_pair(**options) as pair:
        pair.b.export(await pair.there.spawn(Room, name="room"), "room")
        yield pair, await pair.find("room", Room)


@asynccontextmanager
async def open_third(pair):
    """Yield a node c that is connected to b, and its system."""
    node = Node(NodeSettings("c"))
    async with trio.open_nursery() as nursery, open_test_system() as system:
        await system.spawn(NodeActor, node)
        ControlledConnection(nursery, node, pair.b, sockets=False).plug()
        await node.wait_for("b")
        yield node, system


async def pass_to_b(pair, message):
    """Send `message` from a to b, and return it as it arrives."""
    pair.a.messages.add(type(message))
    pair.b.messages.add(type(message))
    probe = await open_probe(pair.there, type(message))
    pair.b.export(probe.ref, probe.ref.name)
    (await pair.find(probe.ref.name, None)).tell(message)
    return await probe.expect(type(message))


async def test_a_node_that_only_dials_is_called_back():
    token = b"a secret of sixteen bytes"
    async with open_test_system() as one, open_test_system() as two:
        server = Node(NodeSettings("server", listen=["tcp://127.0.0.1:0"], token=token))
        server.export(await one.spawn(Room), "room")
        await one.spawn(NodeActor, server)
        client = Node(NodeSettings("client", seeds=server.addresses, token=token))
        await two.spawn(NodeActor, client)
        member = await open_probe(two, Line)
        room = await client.find("room", Room, at="server")
        await room.ask(Join(member.ref))
        room.tell(Line("hello"))
        await member.expect(Line("hello"), within=60)


async def test_a_ref_keeps_its_identity_in_both_directions(autojump_clock):
    async with open_room() as (pair, room):
        one, two = await pair.here.spawn(Room), await pair.here.spawn(Room)
        for member in one, two, one, room:
            await room.ask(Join(member))
        assert set(await room.ask(Members())) == {one, two, room}
        await room.ask(Leave(one))
        assert set(await room.ask(Members())) == {two, room}
        assert await room.ask(Self()) is room
        assert await room.ask(IsSelf(room))
        await two.ask(Join(one))
        assert await room.ask(CountOf(two)) == 1


@dataclass(frozen=True)
class Seat:
    member: Ref[Line]


@attrs.frozen
class Everywhere:
    bare: Ref
    optional: Ref[Line] | None
    absent: Ref[Line] | None
    union: Ref[Line] | str | Seat
    items: list[Ref[Line]]
    unique: frozenset[Ref[Line]]
    values: dict[str, Ref[Line]]
    keys: dict[Ref[Line], int]
    nested: tuple[Seat, ...]
    data: bytes = attrs.field(converter=bytes)

    @classmethod
    def of(cls, ref):
        return cls(ref, ref, None, ref, [ref], frozenset([ref]), {"a": ref}, {ref: 1}, (Seat(ref),), b"data")


class Model(pydantic.BaseModel, arbitrary_types_allowed=True):
    bare: Ref
    members: list[Ref[Line]]

    @classmethod
    def of(cls, ref):
        return cls(bare=ref, members=[ref])


@pytest.mark.parametrize("cls", [Everywhere, Model])
async def test_a_ref_can_be_anywhere_in_a_message(autojump_clock, cls):
    async with open_pair() as pair:
        member = await open_probe(pair.here, Line)
        arrived = await pass_to_b(pair, cls.of(member.ref))
        assert arrived == cls.of(arrived.bare)
        assert arrived.bare.path == f"//a{member.ref.path}"
        await arrived.bare.send(Line("hello"))
        await member.expect(Line("hello"))


@dataclass
class Wrapped(Generic[T]):
    value: T


@dataclass
class Open(Request[Ref]):
    pass


@dataclass
class Reply(Generic[T]):
    to: Ref[Wrapped[T]]


class Factory(Actor[Open | Reply[int]]):
    @handles(Open)
    async def open(self, msg):
        return await self.context.spawn(Room)

    @handles(Reply)
    def reply(self, msg):
        msg.to.tell(Wrapped(7))


async def test_message_classes_need_no_registration(autojump_clock):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Factory), "factory")
        factory = await pair.find("factory", Factory)
        assert await (await factory.ask(Open())).ask(Count()) == 0
        probe = await open_probe(pair.here, Wrapped[int])
        factory.tell(Reply(probe.ref))
        await probe.expect(Wrapped(7))


async def test_a_pool_is_sent_like_a_ref(autojump_clock):
    async with open_room() as (pair, room):
        pool = await pair.here.pool(Room, size=2)
        await room.ask(Join(pool))
        assert await room.ask(Members()) == [pool]
        assert await room.ask(CountOf(pool)) == 0
        remote = (await pass_to_b(pair, Watchable(pool))).actor
        await pool.stop()
        assert (await remote.wait_stopped()).kind == "stopped"
        await room.ask(Leave(pool))


@dataclass
class Workers:
    pool: Pool[Line]


def test_a_field_cannot_be_declared_as_a_pool():
    with pytest.raises(ClassUnfit, match="arrives as a Ref; declare the field as Ref"):
        Node(NodeSettings("a")).messages.add(Workers)


@pytest.mark.actor_system(unread_failures=RuntimeError)
async def test_a_ref_survives_a_restart_and_a_reconnect(autojump_clock):
    async with open_pair() as pair:
        supervisor = await pair.here.supervise(one_for_one())
        member = await supervisor.start(Child(Room))
        remote = (await pass_to_b(pair, IsSelf(member))).room
        remote.tell(Line("crash"))
        assert await remote.ask(Count()) == 0
        assert member.generation == 2
        pair.cable.cut()
        await trio.sleep(0.1)
        pair.cable.plug()
        assert await remote.ask(Self()) is remote


@pytest.mark.parametrize("when", ["before", "in flight", "after", "disconnected"])
async def test_the_receiver_learns_that_the_actor_has_stopped(autojump_clock, when):
    async with open_pair() as pair:
        watcher = await open_probe(pair.there, IsSelf)
        pair.b.messages.add(IsSelf, answer=bool)
        pair.a.messages.add(IsSelf, answer=bool)
        pair.b.export(watcher.ref, "watcher")
        remote = await pair.find("watcher", None)
        member = await pair.here.spawn(Room)
        if when == "before":
            await member.kill()
        remote.tell(IsSelf(member))
        if when == "in flight":
            await member.kill()
        arrived = (await watcher.expect(IsSelf)).room
        if when == "disconnected":
            pair.cable.cut()
        await member.kill()
        if when == "disconnected":
            await trio.sleep(0.1)
            pair.cable.plug()
        with pytest.raises(ActorStopped):
            await arrived.ask(Count())
        assert (await arrived.wait_stopped()).kind == "killed"


async def test_a_stopped_actor_keeps_its_identity(autojump_clock):
    async with open_room() as (pair, room):
        member = await pair.here.spawn(Room, name="member")
        await room.ask(Join(member))
        await member.stop()
        assert await room.ask(Members()) == [member]
        cell = weakref.ref(member._mailbox.cell)
        del member
        gc.collect()
        assert cell() is None
        (member,) = await room.ask(Members())
        assert (member.path, (await member.wait_stopped()).kind) == ("/member", "stopped")
        await room.ask(Leave(member))
        assert await room.ask(Count()) == 0


async def test_the_ref_of_a_lost_session_arrives_as_lost(autojump_clock):
    async with open_room() as (pair, room):
        await room.ask(Join(await pair.here.spawn(Room)))
        pair.cable.cut()
        await room.wait_stopped()
        pair.cable.plug()
        (member,) = await (await pair.find("room", Room)).ask(Members())
        assert (await member.wait_stopped()).kind == "lost"


@dataclass
class Watchable:
    actor: AnyRef


async def test_a_ref_permits_only_its_declared_messages(autojump_clock):
    async with open_pair() as pair:
        member = await pair.here.spawn(Room)
        arrived = (await pass_to_b(pair, Watchable(member))).actor
        with pytest.raises(MessageRefused):
            await arrived.ask(Line("no"))
        assert (await pass_to_b(pair, Seat(member))).member is arrived
        await arrived.ask(Line("yes"))
        with pytest.raises(MessageRefused):
            await arrived.ask(Count())
        with pytest.raises(NotGranted):
            await arrived.stop()
        assert pair.a.exports == {}


async def test_a_ref_does_not_lift_the_restriction_of_an_export(autojump_clock):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Room), "room", takes=[Self])
        room = await (await pair.find("room", Room)).ask(Self())
        with pytest.raises(MessageRefused):
            await room.ask(Count())


async def test_only_the_peer_that_received_a_ref_may_use_it(autojump_clock):
    async with open_pair() as pair, open_third(pair) as (c, third):
        member = await open_probe(pair.there, Line)
        pair.a.export(await pair.here.spawn(Room), "room")
        await (await pair.b.find("room", Room, at="a")).ask(Join(member.ref))
        listener = await open_probe(third, Line)
        c.export(listener.ref, "listener", takes=[Line])
        remote = await pair.b.find("listener", None, at="c")
        remote._mailbox.offer((Line("hello"), member.ref._mailbox.cell, None))  # With the member as its sender.
        await listener.expect(Line)
        with pytest.raises(MessageRefused):
            await listener.sender.ask(Line("no"))


async def test_a_broadcast_gives_the_ref_to_each_node(autojump_clock):
    async with open_pair() as pair, open_third(pair) as (c, third):
        for node, system in (pair.a, pair.here), (pair.b, pair.there), (c, third):
            node.group("rooms", Room).join(await system.spawn(Room))
        rooms = pair.b.group("rooms", Room)
        await eventually(lambda: len(rooms.members) == 3)
        member = await open_probe(pair.there, Line)
        rooms.broadcast(Join(member.ref))
        rooms.broadcast(Line("hello"))
        for _ in range(3):
            await member.expect(Line("hello"))


async def test_a_ref_can_be_an_argument_of_a_remote_spawn(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn"]}) as pair:
        pair.b.allow(Guest)
        room = await pair.here.spawn(Room)
        guest = await pair.a.spawn_on("b", Guest, room)
        assert await room.ask(Members()) == [guest]


async def test_short_lived_actors_leave_nothing_behind(autojump_clock):
    async with open_room() as (pair, room):
        for number in range(60):
            member = await pair.here.spawn(Room)
            if number % 2:
                await member.stop()
            await room.ask(Join(member))
            room.tell(Line("hello"))
            await room.ask(Leave(member))
            await member.drain()
        await trio.sleep(1)
        gc.collect()
        (peer,) = (await pair.there.find("/net/node", NodeActor).ask(GetNode())).peers
        assert peer.refs <= 1  # The last sender, at most.
        local = pair.a.home_
        assert not local.export_table._entries
        assert (local.sessions["b"].granted, local.sessions["b"].announced) == ({}, set())


async def test_a_lost_session_releases_the_refs_that_it_was_sent(autojump_clock):
    async with open_room() as (pair, room):
        await room.ask(Join(await pair.here.spawn(Room)))
        assert len(pair.a.home_.export_table._entries) == 1
        pair.cable.cut()
        await room.wait_stopped()
        assert len(pair.a.home_.export_table._entries) == 0


@pytest.mark.system
async def test_refs_pass_between_child_processes_and_other_nodes():
    async with open_pair(shutdown_within=60) as pair:
        lobby = await pair.there.spawn(Room)
        one = await pair.there.spawn(in_process(Guest), lobby)
        two = await pair.there.spawn(in_process(Room))
        assert await lobby.ask(Members()) == [one]
        assert await one.ask(Self()) is one
        assert await one.ask(IsSelf(one))
        assert await two.ask(CountOf(lobby)) == 1
        await one.ask(Join(two))
        assert await two.ask(CountOf(one)) == 1

        # The parent relays between its child and another node.
        pair.b.export(two, "two")
        remote = await pair.find("two", Room)
        near, member = await pair.here.spawn(Room), await open_probe(pair.here, Line)
        await remote.ask(Join(member.ref))
        assert await remote.ask(Members()) == [member.ref]
        assert await remote.ask(CountOf(near)) == 0
        one.tell(Line("hello"))
        await member.expect(Line("hello"), within=60)


@dataclass
class Typed(Generic[T]):
    value: T


REASON = "a Ref is valid only while its actor runs, so it cannot be stored; store an export name or an entity key"


async def test_channels_refuse_a_ref():
    async with open_test_system() as system, open_channels("embedded:") as client, client.producer("a") as producer:
        ref = await system.spawn(Room)
        for payload in Seat(ref), Typed(ref), Model.of(ref), {"to": ref}, [ref], ref:
            with pytest.raises(PayloadRefused, match=REASON) as caught:
                await producer.put(payload)
            assert "register_type" not in str(caught.value)


class StoresRef(Entity[Count, list[Ref[Line]]]):
    @handles(Count)
    def count(self, msg: Count) -> int:
        return 0


class TakesRef(Entity[Join, list[str]]):
    @handles(Join)
    def join(self, msg: Join) -> None:
        pass


@pytest.mark.parametrize("entity", [StoresRef, TakesRef])
async def test_entities_refuse_a_ref(entity):
    async with open_test_system() as system:
        with pytest.raises(Exception, match=REASON):
            async with open_entities(system, entity, store="embedded:"):
                pass


def test_jobs_refuse_a_ref():
    async def greet(member: Ref[Line] | str) -> None:
        pass

    with pytest.raises(Exception, match=REASON):
        App("a", store="embedded:").job(greet)


REGISTERED_REF = """
from dataclasses import dataclass
import trio
from actors import Ref, open_system
from actors.mq import open_channels
from actors.node import Node, NodeSettings
from tests.actors.node._ref_actors import Join, Room
from transport.wire import NamesSent, register_type

async def main():
    async with open_system() as system, open_channels("embedded:") as client:
        room = await system.spawn(Room, name="room")
        node = Node(NodeSettings("a"))
        node.export(room, "early")
        register_type(Ref, str, unstructure=lambda ref: ref.path, structure=lambda path: system.find(path, Room))
        node.export(room, "late")
        assert node.messages.write(Join(room), NamesSent(print))[0].endswith(b"\\xa5/room")
        async with client.producer("a") as producer, client.consumer("a") as consumer:
            await producer.put(Join(room))
            assert (await consumer.get()).decode(Join).member is room

trio.run(main)
"""


@pytest.mark.system
def test_a_registration_of_ref_takes_precedence():
    subprocess.run([sys.executable, "-c", REGISTERED_REF], check=True, timeout=120)
