"""Generic message classes, aliases and generic base classes, locally and wherever messages are serialized."""

from dataclasses import dataclass, field
from typing import Annotated, Any, Generic, Literal, Protocol, TypeAliasType, TypeVar
from uuid import UUID

import attrs
import pydantic
import pytest
import trio

from actors import Actor, Child, HandlerMissing, Inbox, InvalidSetting, MessageRefused, Request, handles, one_for_one
from actors.entities import Entity, open_entities
from actors.mq import ChannelWorker, PayloadDamaged, PayloadRefused, SettingRefused, open_channels
from actors.node import NotSerializable, in_process
from actors.testing import open_probe, open_test_system
from tests.actors.node._pair import open_pair

T = TypeVar("T")
ID = UUID(int=1)


@dataclass
class Batch(Request[list[T]]):
    items: list[T]


@attrs.frozen
class Box(Request[T]):
    item: T


class IntBatch(Batch[int]):
    pass


class Page(pydantic.BaseModel, Request[T], Generic[T]):
    item: T


@attrs.frozen
class Cat:
    name: str


@attrs.frozen
class Dog:
    name: str


Either = TypeAliasType("Either", Batch[T] | Box[T], type_params=(T,))  # noqa: UP040


class Echo(Actor[Either[T]], Generic[T]):
    @handles(Batch)
    def batch(self, msg):
        return msg.items

    @handles(Box[T])
    def box(self, msg):
        return msg.item


class IntEcho(Echo[int]):
    pass


async def echo_ids(inbox: Inbox[Annotated[Batch[UUID], "ids"]]):
    async for msg in inbox:
        inbox.reply(msg, msg.items)


@pytest.mark.parametrize(
    "protocol", [Batch[int], Batch[int] | Batch[str], Annotated[Batch[int], Cat], Either[int], IntBatch, Batch[T], Any]
)
def test_handler_for_the_generic_class_completes_an_actor(protocol):
    class Complete(Actor[protocol]):
        batch, box = Echo.batch, Echo.box

    with pytest.raises(HandlerMissing, match="Cat"):

        class Incomplete(Actor[protocol | Cat]):
            batch, box = Echo.batch, Echo.box


class Named(Protocol):
    name: str


@pytest.mark.parametrize(
    ("protocol", "refuses"),
    [
        (Batch[int], True),
        (Either[int], True),
        (Any, False),
        (Cat | T, False),
        (Cat | Literal[1], False),
        (Named, False),
    ],
)
async def test_inbox_refuses_only_what_its_annotation_excludes(protocol, refuses):
    async def body(inbox):
        async for msg in inbox:
            inbox.reply(msg, "handled")

    body.__annotations__["inbox"] = Inbox[protocol]
    async with open_test_system() as system:
        ref = await system.spawn(body)
        assert await ref.ask(Batch([1])) == "handled"
        if refuses:
            with pytest.raises(MessageRefused):
                await ref.ask(Request())


async def test_probe_takes_a_generic_class():
    async with open_test_system() as system:
        probe = await open_probe(system, Batch[int])
        probe.ref.tell(Batch([1]))
        assert await probe.expect(Batch[int]) == Batch([1])


async def test_actors_of_one_node_use_different_type_arguments(autojump_clock):
    cases = [
        (IntEcho, [1]),
        (Echo[float], [1.5]),
        (Echo[str], [str(ID)]),
        (echo_ids, [ID]),
        (Echo[bytes], [b"x"]),
        (Echo[Cat], [Cat("a")]),
        (Echo[Cat | Dog], [Dog("a"), Cat("a")]),
    ]
    async with open_pair() as pair:
        for number, (body, _) in enumerate(cases):
            pair.b.export(await pair.there.spawn(body), str(number))
        refs = [await pair.find(str(number), body) for number, (body, _) in enumerate(cases)]
        for ref, (body, items) in zip(refs, cases, strict=True):
            assert (await ref.ask(Batch(items)), await ref.ask(Batch([]))) == (items, [])
            assert body is echo_ids or await ref.ask(Box(items[0])) == items[0]
        with pytest.raises(NotSerializable, match="field 'items'"):
            await refs[0].ask(Batch([object()]))


async def test_receiver_needs_only_its_own_type_arguments(autojump_clock):
    async with open_pair() as pair:
        pair.a.export(await pair.here.spawn(IntEcho), "ints")
        pair.b.export(await pair.there.spawn(Echo[float]), "floats", takes=[Batch[float]])
        ref = await pair.find("floats", Echo[float])
        assert repr([await ref.ask(Batch(items)) for items in ([], [1])]) == "[[], [1.0]]"


async def test_subclasses_and_pydantic_models_supply_the_reply_type(autojump_clock):
    class Subject(Actor[IntBatch | Page[UUID]]):
        batch = Echo.batch

        @handles(Page)
        def page(self, msg):
            return msg.item

    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Subject), "subject")
        ref = await pair.find("subject", Subject)
        assert (await ref.ask(IntBatch([1])), await ref.ask(Page[UUID](item=ID))) == ([1], ID)


async def test_missing_type_argument_is_explained(autojump_clock):
    class Bare(Entity[Batch, Box]):
        batch = Echo.batch

    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Echo), "echo")
        with pytest.raises(NotSerializable, match=r"type variable T.*Batch\[int\]"):
            await (await pair.find("echo", Echo)).ask(Batch([1]))
        with pytest.raises(InvalidSetting, match=r"type variable T.*Batch\[int\]"):
            async with open_entities(pair.here, Bare, store="embedded:"):
                pass
        async with open_channels("embedded:") as kv:
            with pytest.raises(SettingRefused, match=r"type variable T.*Batch\[int\]"):
                ChannelWorker(kv, "jobs", print, message_type=Batch)


@pytest.mark.system
async def test_generic_messages_reach_a_child_process():
    async with open_test_system() as system:
        assert await (await system.spawn(in_process(IntEcho))).ask(Batch([1])) == [1]


@dataclass
class History(Generic[T]):
    items: list[T] = field(default_factory=list)


class Log(Entity[Either[T], History[T]]):
    @handles(Batch)
    def extend(self, msg):
        self.state.items += msg.items
        return self.state.items

    @handles(Box)
    def append(self, msg):
        self.state.items.append(msg.item)
        return msg.item


async def test_entity_with_generic_messages_and_state(autojump_clock):
    class Ids(Log[UUID]):
        pass

    class Mixed(Entity[Box[int] | Box[Cat], Annotated[History[int | Cat], "state"]]):
        append = Log.append

    async with open_test_system() as system, open_entities(system, Ids, Mixed, store="embedded:") as entities:
        assert await entities.ref(Ids, "a").ask(Box(ID)) == ID
        assert await entities.ref(Ids, "a").ask(Batch([ID])) == [ID, ID]
        assert [await entities.ref(Mixed, "a").ask(Box(item)) for item in (1, Cat("a"))] == [1, Cat("a")]


async def test_channel_infers_the_type_arguments_of_a_message(autojump_clock):
    cases = [
        (Batch[int], Batch([1])),
        (Batch[Cat], Batch([])),
        (Batch[Cat], Batch([Cat("a")])),
        (Batch[Cat | Dog], Batch([Dog("a")])),
        (Batch[tuple[UUID, str]], Batch([(ID, "a")])),
        (Box[bytes], Box(b"x")),
        (Box[bytes | None], Box(b"x")),
        (Box[dict[UUID, set[int]]], Box({ID: {1}})),
        (Box[Batch[Cat | None]], Box(Batch([Cat("a"), None]))),
        (Batch[str] | Batch[int], Batch([1])),
        (Either[int], Box(1)),
        (Page[int], Page(item=1)),
        (IntBatch, IntBatch([1])),
    ]
    async with open_channels("embedded:") as kv, kv.producer("jobs") as producer, kv.consumer("jobs") as consumer:
        for declared, value in cases:
            await producer.put(value)
            message = await consumer.get()
            assert message.decode(declared) == value
            await message.ack()
        await producer.put(Batch([Dog("a")]))
        with pytest.raises(PayloadDamaged):
            (await consumer.get()).decode(Batch[Cat])
        with pytest.raises(PayloadRefused, match="items"):
            await producer.put(Batch([object()]))


async def test_worker_takes_a_generic_message_type(autojump_clock):
    send, receive = trio.open_memory_channel(1)
    async with open_test_system() as system, open_channels("embedded:", system=system) as kv:
        await system.supervise(one_for_one(), Child(ChannelWorker(kv, "jobs", send.send, message_type=Batch[UUID])))
        async with kv.producer("jobs") as producer:
            await producer.put(Batch([ID]))
            assert await receive.receive() == Batch([ID])


async def test_type_parameter_syntax(autojump_clock):
    names = dict(globals())
    source = """
@dataclass
class Put[V](Request["V"]):
    value: V

type Puts[V] = Put[V]

class Base[V](Actor[Puts[V]]):
    @handles(Put)
    def put(self, msg):
        return msg.value

class Ids(Base[UUID]): ...
"""
    exec(source, names)
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(names["Ids"]), "ids")
        assert await (await pair.find("ids", names["Ids"])).ask(names["Put"](ID)) == ID
