"""Stored data loads as what was written, or is refused and kept, whatever the next release changes."""

import enum
import itertools
import json
import time
import uuid
from collections import defaultdict
from dataclasses import field, make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, ClassVar, Literal, NamedTuple

import attrs
import msgspec
import pydantic
import pytest
import trio
from typing_extensions import TypedDict

from actors import InvalidSetting, Request, handles
from actors.entities import Entity, InvalidState
from actors.node import DeliveryUnknown
from transport.wire._evolution import UnknownFields
from transport.wire._values import ValueCodec

from ._journal import Lines


def record(name="Item", /, *, frozen=False, namespace=None, **fields):
    """Return a dataclass. Each keyword is a type, or a type and its default or default factory."""
    specs = [(key, *spec) if isinstance(spec, tuple) else (key, spec) for key, spec in fields.items()]
    specs = [(*spec[:2], field(default_factory=spec[2])) if spec[2:] and callable(spec[2]) else spec for spec in specs]
    return make_dataclass(name, specs, frozen=frozen, namespace=namespace)


def model(name="Item", /, *, extra=None, **fields):
    return pydantic.create_model(name, __config__={"extra": extra}, **fields)


@attrs.frozen
class Visit(Request[None]):
    pass


async def visit(serve, state_type, action, **attributes):
    """Start a release with this state type, and return the result of `action(entity)` in a turn."""
    results = []

    class Holder(Entity[Visit, state_type]):
        @handles(Visit)
        def visit(self, msg):
            results.append(action(self))

    release = type("Holder", (Holder,), attributes)
    async with serve(release, partitions=1) as entities:
        await entities.ref(release, "a").ask(Visit())
    return results[0]


async def write(serve, kind, value):
    await visit(serve, record("State", x=(kind | None, None)), lambda entity: setattr(entity.state, "x", value))


async def read(serve, kind, **attributes):
    return await visit(serve, record("State", x=(kind | None, None)), lambda entity: entity.state.x, **attributes)


Old, New = record(n=int, frozen=True), record(n=int, note=(str, ""), frozen=True)
Card, Voucher, Cash = record("Card", n=int), record("Voucher", n=int), record("Cash", amount=int)
OldModel, NewModel = model(n=int, extra="forbid"), model(n=int, tags=(list[str], []), rate=(Decimal, 0))
Rate = model(rate=(float, 0))
Cat, Dog = model("Cat", name=str), model("Dog", name=str, tricks=(int, 0))
Pet = pydantic.RootModel[Cat | Dog]
Color = enum.Enum("Color", "RED GREEN BLUE")
Point = NamedTuple("Point", [("a", int), ("b", int)])  # noqa: UP014
Lower = Annotated[str, pydantic.AfterValidator(str.lower)]
Slotted = attrs.make_class("Item", {"n": attrs.field(type=int), "tags": attrs.field(type=set[int], factory=set)})
COUNTER = itertools.count()


def pets(**fields):
    """Return a model with a discriminated union, and its members."""
    cat, dog = (model(name, kind=Literal[name], extra="forbid", **fields) for name in ("Cat", "Dog"))
    return model(pet=cat | dog), cat, dog


def mutated_in_place():
    value = NewModel(n=1)
    value.tags.append("x")
    return value


def added(kind, factory):
    cls = record(n=int, extra=(kind, factory))
    return cls, cls(1), Old


def in_model(old, value, new):
    cls = model(v=old)
    return cls, cls(v=value), model(v=new)


def show(value):
    """Return a text that differs for equal values of different types."""
    return repr(sorted(value, key=repr) if isinstance(value, set | frozenset) else value)


(OldPets, _, OldDog), (NewPets, _, NewDog) = pets(), pets(age=(int, 0))

LOADED = {
    "field added": (Old, Old(1), New, New(1)),
    "default changed": (New, New(1), record(n=int, note=(str, "x")), New(1)),
    "rollback": (New, New(1), Old, Old(1)),
    "rollback in containers": (
        dict[str, tuple[int, list[New]]],
        {"a": (1, [New(1)])},
        dict[str, tuple[int, list[Old]]],
        {"a": (1, [Old(1)])},
    ),
    "rollback in a set": (set[New], {New(2), New(1)}, set[Old], {Old(1), Old(2)}),
    "rollback in a union": (New | Cash, New(1), Old | Cash, Old(1)),
    "rollback of attrs": (Slotted, Slotted(1), Old, Old(1)),
    "rollback of a model": (NewModel, NewModel(n=1, tags=[]), OldModel, OldModel(n=1)),
    "rollback in a model": (*in_model(NewModel, NewModel(n=1), OldModel), model(v=OldModel)(v={"n": 1})),
    "rollback in a discriminated union": (
        NewPets,
        NewPets(pet=NewDog(kind="Dog")),
        OldPets,
        OldPets(pet=OldDog(kind="Dog")),
    ),
    "rollback of an integer default of a float": (*added(float, 0), Old(1)),
    "rollback of a lambda": (*added(dict[str, Color], lambda: defaultdict(int, a=Color.RED)), Old(1)),
    "rollback of a nested default": (*added(Lines, Lines), Old(1)),
    "rollback of a nested model": (
        (Nested := model(n=int, inner=(Rate, Rate()))),
        Nested(n=1),
        OldModel,
        OldModel(n=1),
    ),
    "removed field": (New, New(1, "x"), record(n=int, namespace={"removed_fields": ("note",)}), Old(1)),
    "member added beside a root model": (Pet | Card, Pet(Cat(name="a")), Pet | Card | Cash, Pet(Cat(name="a"))),
    "field added beside a root model": (
        (Owner := model(pet=Pet)),
        Owner(pet=Cat(name="a")),
        (NewOwner := model(pet=Pet, n=(int, 0))),
        NewOwner(pet=Cat(name="a")),
    ),
    "class to union": (Card, Card(1), Voucher | Card, Card(1)),
    "union to class": (Card | Cash, Card(1), Card, Card(1)),
    "int to float": (int, 5, float, 5.0),
    "int to Decimal": (int, 5, Decimal, Decimal(5)),
    "list to set": (list[int], [3, 1], set[int], {1, 3}),
    "enum member renamed": (Color, Color.RED, (Paint := enum.Enum("Color", "PINK GREEN BLUE")), Paint.PINK),
    "validator that changes nothing": (*in_model(str, "a", Lower), model(v=str)(v="a")),
}

REFUSED = {
    "field in use": (New, New(1, "x"), Old, "x.note"),
    "field in use in one item": (list[New], [New(1), New(2, "x")], list[Old], "x.note"),
    "field that another member has": (
        list[New | Cash],
        [Cash(1), New(1, "x")],
        list[Old | record("Cash", amount=int, note=(str, ""))],
        "x.note",
    ),
    "field without a default": (Cash, Cash(0), record("Cash"), "x.amount"),
    "mutated default of a model": (NewModel, mutated_in_place(), model(n=int), "x.tags"),
    "renamed with an alias": (OldModel, OldModel(n=1), model(m=(int, pydantic.Field(0, alias="n"))), "x.n"),
    "renamed with another default": (New, New(1), record(n=int, text=(str, "none")), "x.note"),
    "UUID": (*added(uuid.UUID, uuid.uuid4), "x.extra"),
    "today": (*added(date, date.today), "x.extra"),
    "coarse clock": (*added(int, lambda: int(time.time()) // 10**6), "x.extra"),
    "counter": (*added(int, lambda: next(COUNTER) // 10**6), "x.extra"),
    "nested generated default": (*added(*[record(day=(date, lambda: datetime.now(UTC).date()))] * 2), "x.extra"),
    "class to a union without it": (Card, Card(1), Voucher | Cash, "'x'.*Card is not in the union"),
    "member removed": (Card | Voucher, Card(1), Voucher, "'x'.*Card is not in the union"),
    "scalar member removed": (Card | Cash | int, 1, Card | Cash, r"\['x'\]"),
    "member removed in a model": (*in_model(Cat | Dog, Cat(name="a"), Dog), "'x.v'.*Cat is not in the union"),
    "member added in a model": (
        *in_model(Cat, Cat(name="a"), model("Fox", name=str) | Cat),
        "'x.v'.*Cat would be loaded as Fox",
    ),
    "large int to float": (int, 2**60 + 1, float, "'x'"),
    "float to int": (float, 1.5, int, r"\$\.x"),
    "bytes to UUID": (bytes, b"0123456789abcdef", uuid.UUID, "'x'"),
    "str to Decimal": (str, "007", Decimal, "'x'"),
    "duplicates to set": (list[int], [1, 1], set[int], "'x'"),
    "enum renumbered": (list[Color], [Color.GREEN], list[enum.Enum("Color", "RED BLUE")], "GREEN would be .* BLUE"),
    "enum values swapped": (
        (Side := enum.Enum("Side", {"BUY": "a", "SELL": "b"})),
        Side.BUY,
        enum.Enum("Side", {"BUY": "b", "SELL": "a"}),
        "BUY would be .* SELL",
    ),
    "str to int in a model": (*in_model(str, "5", int), "'x.v'"),
    "int to bool in a model": (*in_model(int, 1, bool), "'x.v'"),
    "validator added": (*in_model(list[str], ["A"], list[Lower]), "'x.v'"),
    "TypedDict key removed": (
        *in_model(TypedDict("T", {"a": int, "b": int}), {"a": 1, "b": 2}, TypedDict("T", {"a": int})),
        "x.v.b",
    ),
    "NamedTuple reordered": (*in_model(Point, Point(1, 2), NamedTuple("Point", [("b", int), ("a", int)])), "'x.v'"),
    "initializer added": (
        Card,
        Card(-1),
        record("Card", n=int, namespace={"__post_init__": lambda self: setattr(self, "n", abs(self.n))}),
        "'x.n'",
    ),
}


@pytest.mark.parametrize(("old", "value", "new", "expected"), LOADED.values(), ids=LOADED)
async def test_state_loads_as_what_was_written(autojump_clock, serve, old, value, new, expected):
    await write(serve, old, value)
    assert show(await read(serve, new)) == show(expected)


@pytest.mark.parametrize(("old", "value", "new", "problem"), REFUSED.values(), ids=REFUSED)
async def test_state_that_would_change_is_refused(autojump_clock, serve, old, value, new, problem):
    await write(serve, old, value)
    with pytest.raises(InvalidState, match=f"{problem}.*upgrade function"):
        await read(serve, new)


@pytest.mark.parametrize(
    ("container", "make"),
    [
        (lambda item: item, lambda item: item()),
        (lambda item: dict[str, item | None], lambda item: {"a": item(), "b": None}),
    ],
)
@pytest.mark.parametrize("count", [1, 15, 16])
async def test_added_field_can_be_rolled_back_and_forward(autojump_clock, serve, container, make, count):
    fields = {f"n{number}": (int, 0) for number in range(count - 1)}
    old, new = record(**fields, n=(int, 1)), record(**fields, n=(int, 2), nickname=(str, ""))
    await visit(serve, container(new), lambda entity: setattr(entity, "state", make(lambda: new(n=3))))
    assert await visit(serve, container(old), lambda entity: entity.state) == make(lambda: old(n=3))


async def test_upgrade_gets_plain_data_and_accepts_conversions(autojump_clock, serve):
    await write(serve, list[int], [1, 1])
    seen = []
    assert await read(serve, set[int], version=2, upgrades={1: lambda old: seen.append(old) or old}) == {1}
    assert seen[0] == {"x": [1, 1]}


async def test_added_default_that_changes_slowly_is_stored_by_a_read(autojump_clock, serve):
    await write(serve, Old, Old(1))
    today = (await read(serve, record(n=int, day=(date, date.today)))).day
    assert (await read(serve, record(n=int, day=(date, date.min)))).day == today


NUMBERS = {number * 8 for number in range(-20, 20)}


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (float, 5),
        (set[int] | str, NUMBERS),
        (list[frozenset[Old]], [frozenset(map(Old, NUMBERS))]),
        ((Mixed := model(a=set[int], b=float)), Mixed.model_construct(a=NUMBERS, b=5)),
    ],
)
async def test_read_after_a_write_writes_nothing(autojump_clock, serve, faults, kind, value):
    values = [value]

    class Holder(Entity[Visit, record("State", x=(kind | None, None))]):
        @handles(Visit)
        def visit(self, msg):
            self.state.x = values.pop() if values else self.state.x

    async with serve(Holder, partitions=1) as entities:
        for _ in range(4):
            await entities.ref(Holder, "a").ask(Visit())
    assert sum(len(batch.states) for (*_, batch), _ in faults.calls["commit"]) == 1


@pytest.mark.parametrize("pause", [1, 600])
async def test_passivation_does_not_change_answers(autojump_clock, serve, pause):
    evening, seen = datetime.fromisoformat("2030-03-01T20:00:00-05:00"), []

    class Holder(Entity[Visit, record("State", last=(datetime | None, None))]):
        @handles(Visit)
        def visit(self, msg):
            seen.append(self.state.last)
            self.state.last = evening

    async with serve(Holder, partitions=1) as entities:
        await entities.ref(Holder, "a").ask(Visit())
        await trio.sleep(pause)
        await entities.ref(Holder, "a").ask(Visit())
    assert seen[1].isoformat() == "2030-03-01T20:00:00-05:00"


def prune(self):
    self.expiries = [each for each in self.expiries if each > trio.current_time()]
    return self


def pruned(kind, **more):
    fields = {"expiries": (list[int], list if kind == "dataclass" else []), **more}
    if kind == "dataclass":
        return record("State", namespace={"__post_init__": prune}, **fields)
    validators = {"prune": pydantic.model_validator(mode="after")(prune)}
    return pydantic.create_model("State", __validators__=validators, **fields)


@pytest.mark.parametrize("kind", ["dataclass", "pydantic"])
@pytest.mark.parametrize("more", [{}, {"added": (int, 0)}], ids=["same class", "field added"])
async def test_hook_that_the_writer_had_may_change_the_state(autojump_clock, serve, kind, more):
    await visit(serve, pruned(kind), lambda entity: entity.state.expiries.extend([50, 500]))
    await trio.sleep(100)
    assert await visit(serve, pruned(kind, **more), lambda entity: entity.state.expiries) == [500]


OldRefund, NewRefund = record("Refund", order=str), record("Refund", order=str, percent=(int, 100))


class RefundWithoutPercent(pydantic.BaseModel, extra="forbid"):
    stored_name: ClassVar[str] = "Refund"
    removed_fields: ClassVar[tuple[str, ...]] = ("percent",)
    order: str


@pytest.mark.actor_system(unread_failures=UnknownFields)
@pytest.mark.parametrize(
    ("percent", "rolled_back", "expected"),
    [
        (10, OldRefund, NewRefund("o1", 10)),
        (100, OldRefund, OldRefund("o1")),
        (10, RefundWithoutPercent, RefundWithoutPercent(order="o1")),
    ],
)
async def test_stored_message_waits_for_a_release_that_has_its_fields(
    autojump_clock, serve, percent, rolled_back, expected
):
    handled = []
    for refund, seconds in [(NewRefund, 0), (rolled_back, 8), (NewRefund, 20)]:

        class Order(Entity[Visit | refund, int]):
            @handles(Visit)
            def schedule(self, msg):
                self.remind("refund", NewRefund("o1", percent), after=5)

            @handles(refund)
            def handle(self, msg):
                handled.append(msg)

        async with serve(Order, partitions=1) as entities:
            if not seconds:
                await entities.ref(Order, "a").ask(Visit())
            await trio.sleep(seconds)
    assert handled == [expected]


async def test_stored_reply_is_not_returned_without_its_fields(autojump_clock, serve):
    async def ask(reply_type):
        @attrs.frozen
        class Get(Request[reply_type]):
            pass

        class Order(Entity[Get, int]):
            @handles(Get)
            def get(self, msg):
                return [NewRefund("o1", 10)]

        async with serve(Order, partitions=1) as entities:
            return await entities.ref(Order, "a").ask(Get(), request_id="once")

    await ask(list[NewRefund])
    with pytest.raises(DeliveryUnknown, match=r"unknown fields \['percent'\].*removed_fields"):
        await ask(list[OldRefund])


async def test_removed_fields_must_be_a_tuple(autojump_clock, serve):
    with pytest.raises(InvalidSetting, match=r"Item.removed_fields must be a tuple of field names \(got 'note'\)"):
        await read(serve, record(namespace={"removed_fields": "note"}))


Size = enum.Enum("Size", "SMALL LARGE")
Line = record("Line", size=Size, note=(str, "a default that is long enough to be hashed"))
Basket = record("Basket", lines=list[Line], payment=Card, coupon=(str, ""))
WRITTEN = {
    "dataclass": (Basket, Basket([Line(Size.LARGE)], Card(1))),
    "pydantic": (NewPets, NewPets(pet=NewDog(kind="Dog"))),
    "container": (dict[str, New], {"a": New(1), "b": New(2)}),
}


def test_stored_schemas_of_format_2():
    stored = json.loads((Path(__file__).parents[2] / "formats/entities-2/encodings.json").read_text())

    def load(name, kind):
        return ValueCodec(kind, 1000).decode(bytes.fromhex(stored[name]))

    for name, (kind, value) in WRITTEN.items():
        assert load(name, kind) == value
    line = record("Line", size=Size)
    basket = record("Basket", lines=list[line], payment=Voucher | Card)
    assert load("dataclass", basket) == basket([line(Size.LARGE)], Card(1))
    assert load("pydantic", OldPets) == OldPets(pet=OldDog(kind="Dog"))
    assert load("container", dict[str, Old]) == {"a": Old(1), "b": Old(2)}
    line = record("Line", size=enum.Enum("Size", "SMALL MEDIUM LARGE"))
    with pytest.raises(ValueError, match="LARGE would be loaded as MEDIUM"):
        load("dataclass", record("Basket", lines=list[line], payment=Card))


def test_value_without_a_schema_is_refused_only_if_it_would_lose_a_field():
    def load(plain, kind):
        return ValueCodec(record("State", x=kind), 1000).decode(msgspec.msgpack.encode({"x": plain})).x

    assert load({"n": 1}, Card | Cash) == load(["Card", {"n": 1}], Card) == Card(1)
    assert load({"v": "A"}, model(v=Lower)).v == "a"
    assert load({"n": 1, "note": "x"}, record(n=int, namespace={"removed_fields": ("note",)})).n == 1
    with pytest.raises(ValueError, match=r"unknown fields \['x.note'\]"):
        load({"n": 1, "note": ""}, Old)


@pytest.mark.parametrize(("old", "new"), [(dict, frozendict), (frozendict, dict), (frozendict, frozendict)])
async def test_a_frozendict_is_stored_like_a_dict(autojump_clock, serve, old, new):
    before, after = record(price=int), record(price=Decimal, tags=(frozendict[str, int], frozendict(a=1)))
    await write(serve, old[int, before], old({1: before(5)}))
    assert repr(await read(serve, new[int, after])) == repr(new({1: after(Decimal(5))}))
