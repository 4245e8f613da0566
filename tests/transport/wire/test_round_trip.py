"""A message arrives as it was sent, or registration or the sender rejects it and names the field."""

# The `annotations` future import would disable the deferred annotations under test.

import dataclasses
import enum
import functools
import operator
import sys
import types
import typing
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import attr
import attrs
import msgspec
import pytest
from hypothesis import HealthCheck, given, settings, strategies as st

from transport.wire import ClassUnfit, MessageRefused, Messages, MessageUnfit, NamesReceived, NamesSent


@attrs.frozen
class Credit:
    amount: int


@attrs.frozen
class Debit:
    amount: int


@attrs.frozen
class Refund(Credit):
    reason: str = ""


@attr.s(frozen=True)
class Classic:
    entry = attr.ib(type=Credit)


@attr.s
class Untyped:
    number = attr.ib()


@attrs.frozen(cache_hash=True)
class Key:
    number: int


@attrs.frozen
class Cents:
    amount: int = attrs.field(converter=lambda dollars: dollars * 100)


@dataclasses.dataclass
class Route:
    hops: list[str]

    def __post_init__(self):
        self.hops.append("here")


class Color(enum.Enum):
    RED = "red"


class Level(enum.IntEnum):
    LOW = 1


def message_with(kind):
    return dataclasses.make_dataclass("Message", [("field", kind)], slots=True)


def registry(cls, *registered_before, answer=None):
    messages = Messages()
    for index, other in enumerate(registered_before):
        messages.add(other, name=f"other{index}")
    messages.add(cls, name="message", answer=answer)
    return messages


def transfer(message, sender=None, receiver=None):
    names = NamesReceived()
    meta, body = (sender or registry(type(message))).write(message, NamesSent(names.learn))
    return (receiver or registry(type(message))).read(meta, body, names)


def exact(value):
    """Describe a value so that `==` also compares classes, signs, precision and offsets."""
    cls = type(value)
    if attrs.has(cls) or dataclasses.is_dataclass(cls):
        return cls.__name__, [exact(getattr(value, name)) for name in cls.__match_args__]
    if cls in (set, frozenset):
        return cls.__name__, sorted(repr(exact(item)) for item in value)
    if cls in (list, tuple, dict):
        return cls.__name__, [exact(item) for item in (value.items() if cls is dict else value)]
    return repr(value)


# Generated types


class Generated(typing.NamedTuple):
    """A type as the sender and the receiver declare it, with separate classes and union orders, and its values."""

    sender: object
    receiver: object
    values: st.SearchStrategy


OFFSETS = st.integers(-1439, 1439).map(lambda minutes: timezone(timedelta(minutes=minutes)))
KEYS = {
    int: st.integers(-(2**63), 2**64 - 1),
    str: st.text(max_size=5),
    bytes: st.binary(max_size=16),
    UUID: st.uuids(),
    date: st.dates(),
    datetime: st.datetimes(timezones=st.sampled_from([None, UTC])).map(lambda value: value.replace(fold=0)),
    Color: st.just(Color.RED),
    Level: st.just(Level.LOW),
    Literal["red", 1]: st.sampled_from(["red", 1]),
}
HASHABLE = KEYS | {
    types.NoneType: st.none(),
    bool: st.booleans(),
    float: st.floats(),
    Decimal: st.decimals(allow_nan=False),
    time: st.times(timezones=st.none() | OFFSETS).map(lambda value: value.replace(fold=0)),
    timedelta: st.timedeltas(),
    Credit: st.builds(Credit, st.integers(0, 9)),
    Debit: st.builds(Debit, st.integers(0, 9)),
    Key: st.builds(Key, st.integers(0, 9)),
}
CLASS_STYLES = [
    lambda name, fields: dataclasses.make_dataclass(name, fields.items()),
    lambda name, fields: dataclasses.make_dataclass(name, fields.items(), slots=True),
    lambda name, fields: dataclasses.make_dataclass(name, fields.items(), namespace={"__post_init__": lambda _: None}),
    lambda name, fields: attrs.frozen(type(name, (), {"__annotations__": fields})),
    lambda name, fields: attr.s(type(name, (), {key: attr.ib(type=kind) for key, kind in fields.items()})),
]


def leaves(table):
    return st.sampled_from([Generated(kind, kind, values) for kind, values in table.items()])


@st.composite
def records(draw, inner, name):
    fields = draw(st.dictionaries(st.sampled_from("abc"), inner))
    sender = draw(st.sampled_from(CLASS_STYLES))(name, {key: one.sender for key, one in fields.items()})
    receiver = draw(st.sampled_from(CLASS_STYLES))(name, {key: one.receiver for key, one in fields.items()})
    return Generated(sender, receiver, st.tuples(*(one.values for one in fields.values())).map(lambda v: sender(*v)))


@st.composite
def unions(draw, choices):
    members = draw(choices)
    return Generated(
        functools.reduce(operator.or_, [one.sender for one in members]),
        functools.reduce(operator.or_, [one.receiver for one in draw(st.permutations(members))]),
        st.one_of([one.values for one in members]),
    )


def container(origin, *items):
    values = st.tuples(*(item.values for item in items)) if len(items) > 1 else items[0].values
    return Generated(
        origin[tuple(item.sender for item in items)],
        origin[tuple(item.receiver for item in items)],
        values if origin is tuple else st.lists(values, max_size=3).map(origin),
    )


def generated_types(depth):
    if not depth:
        return leaves(HASHABLE)
    inner = generated_types(depth - 1)
    return st.one_of(
        unions(st.tuples(records(inner, "First"), records(inner, "Second"), leaves(HASHABLE))),
        unions(st.tuples(inner, inner)),
        records(inner, f"Record{depth}"),
        leaves(HASHABLE),
        st.builds(container, st.just(list), inner),
        st.builds(container, st.just(tuple), inner, inner),
        st.builds(container, st.sampled_from([set, frozenset]), leaves(HASHABLE)),
        st.builds(container, st.just(dict), unions(st.lists(leaves(KEYS), min_size=1, max_size=2)), inner),
    )


@settings(suppress_health_check=[HealthCheck.too_slow])
@given(generated_types(3), st.data())
def test_generated_types_round_trip_between_independent_registries(generated, data):
    sent, received = message_with(generated.sender), message_with(generated.receiver)
    rejected = None
    try:
        sender = registry(sent, message_with(Credit | Debit), answer=generated.sender)
        receiver = registry(received, message_with(Debit | Credit), answer=generated.receiver)
    except ClassUnfit as error:
        rejected = error
    if rejected:
        assert rejected.field.startswith("field")
        assert "union" in rejected.problem  # Ambiguous unions are the only unsupported types that are generated.
        return
    for value in data.draw(st.lists(generated.values, min_size=3, max_size=3)):
        assert exact(transfer(sent(value), sender, receiver).field) == exact(value)
        assert exact(receiver.read_answer(received, *sender.write_answer(sent, value))) == exact(value)


# Unions


@pytest.mark.parametrize("value", [Credit(100), Debit(100)])
def test_union_member_keeps_its_class_whatever_was_registered_before(value):
    cls = message_with(Debit | Credit)
    assert transfer(cls(value), registry(cls, message_with(Credit | Debit))).field == value


def read_untagged(messages, **fields):
    return messages.read(msgspec.msgpack.encode(["message", {"field": fields}]), b"", NamesReceived()).field


def test_untagged_member_is_the_first_class():
    assert read_untagged(registry(message_with(Debit | Credit)), amount=1) == Debit(1)
    assert read_untagged(registry(message_with(Debit | Credit)), amount=1, added_later=2) == Debit(1)


def test_untagged_member_does_not_depend_on_other_spellings_of_its_union():
    assert read_untagged(registry(message_with(Debit | Credit), message_with(Credit | Debit)), amount=1) == Debit(1)


def test_untagged_member_with_the_fields_of_another_class_is_refused():
    with pytest.raises(MessageRefused, match="ambiguous"):
        read_untagged(registry(message_with(Debit | Key), message_with(Key | Debit)), number=1)
    with pytest.raises(MessageRefused, match="ambiguous"):
        read_untagged(registry(message_with(Credit | Refund)), amount=1, reason="damaged")


def test_nested_field_can_be_widened_to_a_union():
    narrow = message_with(dict[str, list[tuple[int, Credit | None]]])
    wide = message_with(dict[str, list[tuple[int, Credit | Debit | None]]])
    value = {"a": [(1, Credit(1)), (2, None)]}
    assert transfer(wide(value), receiver=registry(narrow)).field == value
    assert transfer(narrow(value), receiver=registry(wide)).field == value
    with pytest.raises(MessageRefused):
        transfer(wide({"a": [(1, Debit(1))]}), receiver=registry(narrow))


# Types and values


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Classic, Classic(Credit(1))),
        (frozenset[Key], frozenset({Key(1)})),
        (tuple[()], ()),
        (Untyped, Untyped([1, "a"])),
        (typing.Final[int], 1),
        *((getattr(typing, cls.__name__.title()), cls([1, "a"])) for cls in (list, tuple, set)),
        (typing.Dict, {"a": [1]}),  # noqa: UP006
        (Annotated[Classic, "note"], Classic(Credit(1))),
        (list[Annotated[int, ["unhashable"]]], [1]),
    ],
)
def test_uncommon_types_round_trip(kind, value):
    cls = message_with(kind)
    messages = registry(cls, answer=kind)
    assert transfer(cls(value)).field == messages.read_answer(cls, *messages.write_answer(cls, value)) == value


@pytest.mark.parametrize(
    ("kind", "value", "arrives"),
    [
        (float, 1, 1.0),
        (int, Level.LOW, 1),
        (tuple[int, ...], [1], (1,)),
        (
            datetime,
            datetime(2026, 10, 25, 1, 30, tzinfo=ZoneInfo("UTC")),
            datetime(2026, 10, 25, 1, 30, tzinfo=UTC),
        ),
    ],
)
def test_documented_conversions(kind, value, arrives):
    assert exact(transfer(message_with(kind)(value)).field) == exact(arrives)


@pytest.mark.parametrize(
    "kind",
    [
        dict[str],
        dict[str | date, int],
        tuple[int, *tuple[str, ...]],
        "Undefined",
        dataclasses.InitVar[int],
    ],
    ids=str,
)
def test_unsupported_type_is_rejected_with_the_field_name(kind):
    with pytest.raises(ClassUnfit, match="field 'field"):
        registry(message_with(kind))


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Credit, Debit(1)),
        (Credit, Refund(1, "damaged")),
        (Credit | None, {"amount": 1}),
        (dict[str, list[Credit]], {"a": [Debit(1)]}),
        (Credit | Debit, ("Debit", {"amount": 1})),
        (time, time(9, tzinfo=ZoneInfo("Europe/Berlin"))),
        (time, time(9, tzinfo=timezone(timedelta(seconds=10)))),
        (float, 2**53 + 1),
        (int, True),
        (str, UUID(int=1)),
        (date, datetime(2026, 1, 2, 3)),
        (Literal["a"], "b"),
        (set[int], [1, 1]),
        (tuple[int, int], (1,)),
        (Cents, Cents(1)),
        (frozenset[Cents], frozenset({Cents(1)})),
        (Route, Route([])),
    ],
    ids=str,
)
def test_value_that_would_arrive_changed_is_rejected_by_the_sender(kind, value):
    cls = message_with(kind)
    with pytest.raises(MessageUnfit, match="field 'field"):
        transfer(cls(value))
    with pytest.raises(MessageUnfit):
        registry(cls, answer=kind).write_answer(cls, value)


# Type statements and deferred annotations


@pytest.fixture(params=[attrs.frozen, dataclasses.dataclass, dataclasses.dataclass(slots=True)])
def load(request, monkeypatch):
    def load(*lines):
        module = types.ModuleType("generated")
        module.record = request.param
        monkeypatch.setitem(sys.modules, "generated", module)
        exec("\n".join(lines).replace("class ", "@record\nclass "), vars(module))
        return module

    return load


@pytest.mark.parametrize(
    "definition",
    [
        "X = int | list['X']",
        "from typing import *\nT = TypeVar('T')\nclass G(Generic[T]): inner: 'G[list[T]] | None'\nX = G[int]",
        "type X = int | list[X]",
        "type X = Y\ntype Y = X",
        "type X = list[Undefined]",
        "",
    ],
)
@pytest.mark.parametrize("annotation", ["X", "list[X] | None"])
def test_recursive_or_undefined_annotation_is_rejected_with_the_field_name(load, definition, annotation):
    module = load(definition, f"class Message: valid: int; field: {annotation}")
    with pytest.raises(ClassUnfit, match="field 'field"):
        registry(module.Message)


def test_rejected_class_does_not_affect_later_registrations(load):
    module = load("class A: b: 'B | None'; bad: object", "class B: a: A")
    messages = Messages()
    for cls, field in [(module.A, "bad"), (module.B, "a.bad")]:
        with pytest.raises(ClassUnfit, match=f"field '{field}'"):
            messages.add(cls)


def test_alias_that_recurses_through_a_class_round_trips(load):
    module = load("type Tree = Leaf[int] | Branch", "class Leaf[T]: value: T", "class Branch: children: list[Tree]")
    tree = module.Branch([module.Leaf(1), module.Branch([])])
    assert transfer(tree) == tree


def test_deferred_annotations_round_trip(load):
    module = load("class Order: item: Item; next: Order | Item | None; data: bytes", "class Item: name: str")
    order = module.Order(module.Item("a"), module.Order(module.Item("b"), None, b""), b"x")
    assert transfer(order) == order


@pytest.mark.parametrize("record", [attrs.frozen, dataclasses.dataclass])
def test_deferred_annotations_of_local_classes_round_trip(record):
    @record
    class Order:
        item: Item

    @record
    class Item:
        name: str

    assert transfer(Order(Item("a"))) == Order(Item("a"))
