"""Ordinary values are accepted, and a refusal gives the value's path and a remedy."""

import dataclasses
import functools
import inspect
import sys
from collections import OrderedDict, deque
from collections.abc import Sequence
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, StrEnum
from typing import Annotated, Any, Final, Generic, NotRequired, Required, TypedDict, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo

import attrs
import msgspec
import numpy as np
import pydantic
import pytest
from dateutil import tz
from django.db.models import IntegerChoices, TextChoices
from django.template import Context, Engine
from django.utils.datastructures import MultiValueDict
from django.utils.functional import SimpleLazyObject, lazy
from freezegun import freeze_time
from multidict import MultiDict
from starlette.datastructures import FormData

from actors import InvalidSetting
from actors.app import App
from actors.mq import PayloadRefused, open_channels
from actors.testing import eventually
from transport.wire import register_type
from transport.wire._values import ValueCodec

from ._generated import Color, Level, Plan, Point as Pair, describe

T = TypeVar("T")
UNANNOTATED = inspect.Parameter.empty
DOCUMENT = {"id": 7, "paid": True, "lines": [{"sku": "tea", "price": 4.0, "note": None}], "raw": b"\xff"}


class Line(TypedDict):
    sku: str
    due: NotRequired[date]
    parts: NotRequired[list[Line]]


class Page(TypedDict, Generic[T], total=False):
    items: Required[list[T]]


class Dates(Page[date]):
    title: str


class Search(TypedDict):
    a: list[str]


@attrs.define
class Report:
    rows: int

    @functools.cached_property
    def average(self):
        return 1 / self.rows


class Vector:
    """Like an array, it has no truth value for `==`."""

    def __init__(self, items):
        self.items = items

    def __eq__(self, other):
        return np.array(self.items) == np.array(other.items)

    def __repr__(self):
        return f"Vector({self.items})"

    __hash__ = None


register_type(Vector, list[int], unstructure=lambda vector: vector.items)


@dataclasses.dataclass
class Point:
    vector: Vector
    weight: Annotated[float, "in kilograms"]


@dataclasses.dataclass
class Note:
    text: Final[str]
    color = "red"

    @functools.cached_property
    def words(self):
        return self.text.split()


@dataclasses.dataclass
class Derived:
    items: list[int]

    def __post_init__(self):
        self.total = sum(self.items)


@dataclasses.dataclass
class Bag(dict):
    name: str


@dataclasses.dataclass
class Node:
    next: Node | None = None


@attrs.define
class Cart:
    items: list[str] = attrs.field(validator=attrs.validators.max_len(1))


@pydantic.dataclasses.dataclass(config=pydantic.ConfigDict(alias_generator=str.upper))
class Aliased:
    name: str

    @pydantic.model_validator(mode="before")
    @classmethod
    def reads_keywords(cls, values):
        assert values.kwargs
        return values


class Order(pydantic.BaseModel, use_enum_values=True):
    plan: Plan = Plan.PRO
    total: float = 0
    at: time | None = None
    extra: Any = None


class Row(pydantic.BaseModel):
    """A model that overrides `model_validate` with SQLModel's signature."""

    id: int

    @classmethod
    def model_validate(cls, obj, *, strict=None, from_attributes=None, context=None):
        return super().model_validate(obj, strict=strict)


def model(**fields):
    """Return a model class and an instance, from a pair of a type and a value for each field."""
    cls = pydantic.create_model("Model", **{name: (kind, ...) for name, (kind, _) in fields.items()})
    return cls, cls(**{name: value for name, (_, value) in fields.items()})


OtherPlan = StrEnum("Plan", ["FREE"])
TOKYO = timezone(timedelta(hours=9))


class Booking(pydantic.BaseModel):
    at: pydantic.AwareDatetime

    @pydantic.field_validator("at")
    @classmethod
    def check_hour(cls, at):
        if at.hour < 9:
            raise ValueError("too early")
        return at


def changed(record, **attributes):
    for name, value in attributes.items():
        object.__setattr__(record, name, value)
    return record


def nested(depth, wrap=lambda inner: [inner]):
    return functools.reduce(lambda inner, _: wrap(inner), range(depth), None)


@pytest.mark.parametrize(
    "kind", [UNANNOTATED, Any, dict, dict[str, Any], dict[Any, Any] | None, pydantic.JsonValue], ids=str
)
async def test_json_arrives_unchanged(deliver, kind):
    assert describe(await deliver(kind, DOCUMENT)) == describe(DOCUMENT)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (list[dict], [DOCUMENT]),
        (list, nested(64)),
        (Line, {"parts": [{"sku": "a", "due": date.max}], "sku": "b", "undeclared": [1]}),
        (Page[Decimal] | str, {"items": [Decimal("1.0")]}),
        (Note, changed(Note("a b"), words=["a", "b"])),
        (Aliased, Aliased(NAME="a")),
        (Node, nested(80, Node)),
        (Dates, {"items": [date.max], "title": "a"}),
        (Report, Report(0)),
        (Report, changed(Report(2), average=0.5)),
        (Row, Row(id=1)),
        model(due=(datetime | date, date.max)),
        model(due=(date | str, date.max), at=(datetime, datetime(2030, 1, 1, tzinfo=UTC))),
        model(old=(Plan | str, Plan.PRO), new=(OtherPlan | str, OtherPlan.FREE)),
        model(recent=(deque[int], deque([1], maxlen=3))),
        model(recent=(dict[str, Annotated[deque[int], pydantic.PlainSerializer(list)]], {"a": deque([1], maxlen=3)})),
        model(ids=(Sequence[int], (1, 2))),
        model(zone=(ZoneInfo, "Europe/Berlin")),
    ],
    ids=lambda value: type(value).__name__,
)
async def test_value_arrives_unchanged(deliver, kind, value):
    assert describe(await deliver(kind, value)) == describe(value)


TEMPLATE = Engine().from_string("{{ name }}").render(Context({"name": "Ada"}, use_l10n=False))
FORMS = [lambda pairs: MultiValueDict({"a": [value for _, value in pairs]}), FormData, MultiDict]


@pytest.mark.parametrize(
    ("kind", "value", "arrives"),
    [
        (str, TEMPLATE, "Ada"),
        (UNANNOTATED, {TEMPLATE: [TEMPLATE]}, {"Ada": ["Ada"]}),
        (Note, SimpleLazyObject(lambda: Note(TEMPLATE)), Note("Ada")),
        (Derived, Derived([1, 2]), Derived([1, 2])),
        (Booking, Booking(at="2027-01-04T10:00+09:00"), Booking(at=datetime(2027, 1, 4, 10, tzinfo=TOKYO))),
        (Point, Point(Vector([1, 2]), 1), Point(Vector([1, 2]), 1.0)),
        (dict[str, Vector], OrderedDict(a=Vector([1, 2])), {"a": Vector([1, 2])}),
        (tuple[int, float, bool], (np.int64(1), np.float32(0.5), np.True_), (1, 0.5, True)),
        (UNANNOTATED, {"count": np.uint8(1)}, {"count": 1}),
        *((Search, form([("a", "1"), ("a", "2")]), {"a": ["1", "2"]}) for form in FORMS),
        (UNANNOTATED, [frozendict(a=(1,))], [{"a": [1]}]),
        (frozendict[str, float], {"a": 1}, frozendict(a=1.0)),
        (Order, Order(), Order(plan="pro", total=0.0)),
        *((kind, form([("a", "1")]), {"a": "1"}) for form in FORMS for kind in (UNANNOTATED, dict[str, str])),
        *((dict[str, list[str]], form([("a", "1"), ("a", "2")]), {"a": ["1", "2"]}) for form in FORMS),
    ],
    ids=lambda value: type(value).__name__,
)
async def test_value_arrives_as_the_declared_type(deliver, kind, value, arrives):
    assert describe(await deliver(kind, value)) == describe(arrives)


class Size(TextChoices):
    LARGE = "L", "Large"


class Stars(IntegerChoices):
    FIVE = 5, "Excellent"


@dataclasses.dataclass
class Envelope:
    content: Any


@pytest.mark.parametrize("kind", [UNANNOTATED, Any, dict, dict[str, Any] | None], ids=str)
@pytest.mark.parametrize(
    ("value", "arrives"),
    [
        ((), []),
        ([(1, ("a", OrderedDict(b=Pair(2, 3))))], [[1, ["a", {"b": [2, 3]}]]]),
        ([Size.LARGE, Stars.FIVE, Plan.PRO, *Level], ["L", 5, "pro", *map(int, Level)]),
        ({Size.LARGE: (Stars.FIVE,)}, {"L": [5]}),
    ],
    ids=["empty", "tuples", "choices", "key"],
)
async def test_tuples_and_choices_in_plain_data_arrive_as_lists_and_values(deliver, kind, value, arrives):
    assert describe(await deliver(kind, {"a": value})) == describe({"a": arrives})


def test_converted_arguments_are_stored_like_the_values_that_arrive():
    """That is why earlier releases can read them."""

    @App("shop", "embedded:").job
    def order(first, *others, **options): ...

    converted = order.prepare(Size.LARGE, (1, 2), Stars.FIVE, size=(Size.LARGE,))
    assert converted.arguments_ == order.prepare("L", [1, 2], 5, size=["L"]).arguments_


@pytest.mark.parametrize("value", [(1, 2), Size.LARGE, {Size.LARGE: 1}])
def test_other_stored_values_refuse_tuples_and_choices_as_plain_data(value):
    with pytest.raises(ValueError, match="plain data"):
        ValueCodec(dict[str, Any], 100).encode({"a": value})


def test_frozen_time_arrives_as_the_declared_type():
    codec = ValueCodec(tuple[datetime, date], 100)
    with freeze_time("2030-01-02"):  # It also stops the clock of the event loop, so no app runs here.
        data = codec.encode((datetime.now(UTC), date.today()))
    assert describe(codec.decode(data)) == describe((datetime(2030, 1, 2, tzinfo=UTC), date(2030, 1, 2)))


async def test_parameter_takes_its_default_of_none(autojump_clock, monkeypatch):
    monkeypatch.delenv("TENURE_STORE", raising=False)
    app, received = App("shop", "embedded:"), []

    @app.job
    async def notify(user_id: int = None):  # noqa: RUF013
        received.append(user_id)

    async with app.open():
        await notify.enqueue(None)
        await eventually(lambda: received)
    assert received == [None]


CYCLE = {}
CYCLE["self"] = CYCLE
BAG = Bag("a")
BAG["key"] = 1


@pytest.mark.parametrize(
    ("kind", "value", "text"),
    [
        (UNANNOTATED, {"lines": [{"due": date.max}]}, r"at lines\[0\]\.due: date is not plain data.*declare its type"),
        (Any, {"a b": {1, 2}}, r"at \['a b'\]: set is not plain data"),
        (Any, [Color.RED], r"at \[0\]: Color is not plain data.*\.value"),
        *(
            (UNANNOTATED, (Size.LARGE, [value]), rf"at \[1\]\[0\]: {type(value).__name__} is not .*in an annotation")
            for value in (UUID(int=1), datetime.max, Decimal(1), Enum("Corner", {"ORIGIN": (0, 0)}, type=tuple).ORIGIN)
        ),
        *((UNANNOTATED, ({key: 1},), r"the key is .*dict\[int, Any\]") for key in (1, Stars.FIVE, ("a",))),
        (dict[Any, Any], {("a",): 1}, "convert it"),
        (UNANNOTATED, nested(65, lambda inner: (inner,)), "nested over 64 levels"),
        (Envelope, Envelope((1, 2)), "tuple is not plain data"),
        (Envelope, Envelope(Size.LARGE), r"Size is not plain data.*\.value"),
        (dict, {"counts": {1: 2}}, r"at counts\[1\]: the key is int.*dict\[int, Any\]"),
        (dict, {"id": 2**64}, "at id: the integer exceeds 64 bits; use a str"),
        (list[Note], [Note("\ud800")], r"at \[0\]\.text: the string has an unpaired surrogate"),
        (Any, CYCLE, "contains itself or is nested over 64 levels deep; flatten it"),
        (Any, nested(65), "nested over 64 levels"),
        (Any, "x" * 16_000_001, "exceeds the limit"),
        (Node, nested(sys.getrecursionlimit() // 4, Node), "too deeply for Python's recursion limit.*64 levels"),
        (str, lazy(str, str)("a"), r"call str\(\) on it"),
        (list[int], range(3), r"call list\(\) on it"),
        (Any, {"a": np.zeros(2)}, r"at a: .*call \.tolist\(\) on it"),
        (Line, {"sku": "a", "parts": [{}]}, r"at parts\[0\]\.sku: Line requires this key"),
        (Line, {"sku": "a", "due": "soon"}, "at due: this str value cannot be serialized exactly as date"),
        (Page[int], {}, "at items: Page requires this key"),
        (list[Note], [changed(Note("a"), color="blue")], r"at \[0\]: 'color' is not an annotated field.*make it one"),
        (Bag, BAG, "would change when it is loaded"),
        (dict[str, Cart], {"a": changed(Cart([]), items=["a", "b"])}, r"at a\.items: it could not be loaded.*relax"),
        (list[Annotated[int, msgspec.Meta(ge=0)]], [1, -1], r"at \[1\]: it could not be loaded again.*>= 0"),
        (Order, Order(at=time(9, tzinfo=tz.gettz("Europe/Berlin"))), r"Order\.at: this time would lose its zone"),
        (Order, Order(extra={"a": Decimal(1)}), r"Order\.extra\.a: this Decimal value would arrive as str"),
        (Order, Order(extra=MultiValueDict({"a": ["1"]})), r"Order\.extra: .*pass dict\(form\.items\(\)\)"),
        (Derived, changed(Derived([1]), items=[1, 2]), r"'total' is not an annotated field that Derived\(\) takes"),
        *((dict, form([("a", "1"), ("a", "2")]), r"at a: .*2 values.*dict\[str, list\[str\]\]") for form in FORMS),
    ],
    ids=lambda value: type(value).__name__,
)
async def test_refusal_gives_the_path_and_a_remedy(deliver, kind, value, text):
    with pytest.raises(TypeError, match=f"invalid argument 'body': .*{text}"):
        await deliver(kind, value)


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (object, "Any for JSON"),
        (pydantic.BaseModel, "declare the model's class"),
        (pydantic.HttpUrl, "such as str"),
        (Line | Page[int], r"use dict\[str, Any\]"),
    ],
)
async def test_unsupported_type_is_refused_at_the_decorator(deliver, kind, text):
    with pytest.raises(InvalidSetting, match=text):
        await deliver(kind, None)


async def test_untyped_payload_loses_no_value_of_a_form(autojump_clock):
    async with open_channels("embedded:") as kv, kv.producer("forms") as producer:
        with pytest.raises(PayloadRefused, match="'a' in the payload: the key has several values"):
            await producer.put(MultiValueDict({"a": ["1", "2"]}))
