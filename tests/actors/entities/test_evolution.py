"""Entity definitions, state versions and the partition map."""

import dataclasses
import uuid
from datetime import UTC, datetime
from decimal import Decimal
from typing import ClassVar, TypeVar

import attrs
import pydantic
import pytest
import trio

from actors import ActorCrashed, HandlerMissing, InvalidSetting, Request, handles
from actors.entities import Entity, EntitySettings, InvalidState
from actors.entities._partition_map import partition_of

from ._journal import Journal, Lines, Read, Script, Write, read

S = TypeVar("S")


@attrs.define
class Text:
    text: str = ""


class Renamed(Entity[Read | Write, Text]):
    stored_name = "Journal"
    version = 3
    upgrades: ClassVar = {1: lambda old: {"parts": old["lines"]}, 2: lambda old: {"text": "".join(old["parts"])}}

    @handles(Read)
    def read(self, msg):
        return [self.state.text]

    @handles(Write)
    def write(self, msg):
        self.state.text += msg.line
        return len(self.state.text)


async def test_state_is_upgraded_on_load_and_stored_at_its_first_turn(autojump_clock, serve):
    async with serve() as entities:
        for key in "aabbcc":
            await entities.ref(Journal, key).ask(Write("x"))
    async with serve(Renamed) as entities:
        assert await entities.ref(Renamed, "a").ask(Read()) == ["xx"]
        assert await entities.ref(Renamed, "b").ask(Write("y")) == 3
    async with serve() as entities:
        assert await read(entities, "c") == ["x", "x"]
        with pytest.raises(InvalidState, match=r"Journal\['a'\]: it has version 3"):
            await read(entities, "a")
        with pytest.raises(InvalidState, match=r"Journal\['b'\]: it has version 3"):
            await entities.ref(Journal, "b").ask(Script(delete=True))
    async with serve(Renamed) as entities:
        assert await entities.ref(Renamed, "b").ask(Read()) == ["xxy"]


@pytest.mark.actor_system(unread_failures=InvalidState)
@pytest.mark.parametrize(
    ("version", "upgrades", "problem"),
    [
        (1, {}, r"erase the unknown fields \['lines'\]"),
        (2, {}, "no function for version 1"),
        (2, {1: lambda old: old["missing"]}, "raised KeyError"),
        (2, {1: lambda old: None}, "cannot be deserialized"),
        (2, {1: lambda old: {"text": 5}}, r"cannot be deserialized.*\$\.text"),
    ],
)
async def test_unreadable_state_fails_only_its_key_and_is_not_overwritten(
    autojump_clock, serve, version, upgrades, problem
):
    broken = type("Journal", (Renamed,), {"version": version, "upgrades": upgrades})
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Script(write="x", remind="r", after=1))
    async with serve(broken) as entities:
        await trio.sleep(3)
        with pytest.raises(InvalidState, match=problem):
            await entities.ref(broken, "a").ask(Write("y"))
        assert await entities.ref(broken, "b").ask(Write("y")) == 1
    async with serve() as entities:
        await trio.sleep(10)
        assert await read(entities, "a") == ["x", "r"]


async def test_oversized_state_is_rolled_back(autojump_clock, serve):
    limit = 1_000_000
    line = "x" * (limit // 2)
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Write(line))
        with pytest.raises(InvalidState, match=str(limit)):
            await entities.ref(Journal, "a").ask(Write(line))
        assert await read(entities, "a") == [line]


async def test_wrong_type_in_state_or_reply_is_rolled_back(autojump_clock, serve):
    class Sloppy(Journal):
        def write(self, msg):
            self.state.lines.append(5 if msg.line == "state" else "x")
            return "text" if msg.line == "reply" else 1

    async with serve(Sloppy) as entities:
        ref = entities.ref(Sloppy, "a")
        with pytest.raises(InvalidState, match="field 'lines'"):
            await ref.ask(Write("state"))
        with pytest.raises(ActorCrashed, match="Invalid reply to Write"):
            await ref.ask(Write("reply"))
        assert await ref.ask(Read()) == []


@dataclasses.dataclass
class Rich:
    blob: bytes = b""
    when: datetime | None = None
    prices: dict[int, Decimal] = dataclasses.field(default_factory=dict)
    tags: set[str] = dataclasses.field(default_factory=set)
    either: Text | Lines | None = None


class Model(pydantic.BaseModel):
    items: list[str] = []
    note: str = ""


@attrs.frozen
class Swap(Request[bool]):
    pass


class Holder(Entity[Swap, S]):
    @handles(Swap)
    def swap(self, msg):
        old, self.state = self.state, self.value
        return old == self.value


@pytest.mark.parametrize(
    ("state_type", "state"),
    [
        (int, 5),
        (bytes, b"\0"),
        (dict[str, int], {"a": 1}),
        (Model, Model(items=["a"])),
        (Rich, Rich(b"x", datetime(2030, 1, 1, tzinfo=UTC), {1: Decimal("1.10")}, set("abcdef"), Lines(["a"]))),
    ],
)
async def test_state_types_round_trip(autojump_clock, serve, state_type, state):
    class Concrete(Holder[state_type]):
        value = state

    for is_restored in (False, True):
        async with serve(Concrete) as entities:
            assert await entities.ref(Concrete, "a").ask(Swap()) is is_restored


@attrs.define
class GeneratedId(Lines):
    id: uuid.UUID = attrs.Factory(uuid.uuid4)


class Identified(Entity[Script, GeneratedId]):
    stored_name = "Journal"

    @handles(Script)
    def script(self, msg):
        if msg.delete:
            self.delete()
        return [str(self.state.id)]


@pytest.mark.parametrize("origin", ["new key", "new field", "deleted"])
async def test_generated_default_is_stored_before_a_reply_reveals_it(autojump_clock, serve, origin):
    if origin == "new field":
        async with serve() as entities:
            await entities.ref(Journal, "a").ask(Write("x"))
    async with serve(Identified) as entities:
        if origin == "deleted":
            await entities.ref(Identified, "a").ask(Script(delete=True))
        first = await entities.ref(Identified, "a").ask(Script())
    async with serve(Identified) as entities:
        assert await entities.ref(Identified, "a").ask(Script()) == first


@dataclasses.dataclass
class Tree:
    children: list[Tree] = dataclasses.field(default_factory=list)
    visits: int = dataclasses.field(default=0, init=False)


class UnstoredField(Holder[dict[str, Tree | None]]): ...


class Untyped(Entity): ...


class Unserializable(Holder[dict[str, object]]): ...


class NoDefault(Holder[Write]): ...


class Incomplete(Entity[Read, int]): ...


@pytest.mark.parametrize(
    ("types", "problem"),
    [
        ([int], "subclass of Entity"),
        ([Untyped], "declare its messages and the type of its state"),
        ([Unserializable], "Cannot serialize the state.*object"),
        ([NoDefault], "default for every field"),
        ([UnstoredField], "Tree.visits has init=False"),
        ([Incomplete], "Read"),
        ([Journal, Renamed], "distinct stored names"),
        ([type("Odd", (Journal,), {"stored_name": "channel:x"})], "no colon"),
        ([type("Odd", (Journal,), {"version": 0})], "positive integer"),
        ([type("Odd", (Journal,), {"upgrades": {1: dict}})], "versions below 1"),
    ],
)
async def test_invalid_definition_is_rejected_at_startup(autojump_clock, serve, types, problem):
    with pytest.raises((InvalidSetting, HandlerMissing), match=problem):
        async with serve(*types):
            pass


@pytest.mark.parametrize("name", attrs.fields_dict(EntitySettings))
@pytest.mark.parametrize("value", [0, "5", True, float("nan")])
def test_invalid_setting_is_named(name, value):
    with pytest.raises(InvalidSetting, match=name):
        EntitySettings(**{name: value})


async def test_state_set_in_the_constructor_is_not_silently_ignored(autojump_clock, serve):
    class Prefilled(Journal):
        def __init__(self):
            self.state = Lines(["x"])

    async with serve(Prefilled) as entities:
        for _ in range(2):
            with pytest.raises(ActorCrashed, match="must not set state"):
                await entities.ref(Prefilled, "a").ask(Read())


async def test_different_partition_map_is_refused(autojump_clock, serve):
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Write("x"))
        with pytest.raises(InvalidSetting, match="64"):
            async with serve(partitions=32):
                pass
        assert (await read(entities, "a"), entities.snapshot().fenced) == (["x"], 0)


def test_partition_map_is_stable():
    assert [partition_of("Cart", key, 64) for key in (b"a", b"default", b"x" * 200)] == [
        "Cart/31",
        "Cart/26",
        "Cart/19",
    ]
