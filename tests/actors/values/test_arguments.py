"""Ordinary values are accepted, and a refusal gives the value's path and a remedy."""

from __future__ import annotations

import dataclasses
import functools
import inspect
import sys
from datetime import date, time
from decimal import Decimal
from typing import Annotated, Any, Final, Generic, NotRequired, Required, TypedDict, TypeVar

import attrs
import msgspec
import pydantic
import pytest
from dateutil import tz
from django.template import Context, Engine
from django.utils.datastructures import MultiValueDict
from django.utils.functional import SimpleLazyObject, lazy
from multidict import MultiDict
from starlette.datastructures import FormData

from actors import InvalidSetting
from actors.mq import PayloadRefused, open_kv_client

from ._generated import Plan, describe

T = TypeVar("T")
UNANNOTATED = inspect.Parameter.empty
DOCUMENT = {"id": 7, "paid": True, "lines": [{"sku": "tea", "price": 4.0, "note": None}], "raw": b"\xff"}


class Line(TypedDict):
    sku: str
    due: NotRequired[date]
    parts: NotRequired[list[Line]]


class Page(TypedDict, Generic[T], total=False):
    items: Required[list[T]]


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
        (Note, changed(Note("a b"), words=["a", "b"], _cache=1)),
        (Aliased, Aliased(NAME="a")),
        (Node, nested(80, Node)),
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
        (Derived, changed(Derived([1]), items=[1, 2]), Derived([1, 2])),
        (Order, Order(), Order(plan="pro", total=0.0)),
        *((kind, form([("a", "1")]), {"a": "1"}) for form in FORMS for kind in (UNANNOTATED, dict[str, str])),
        *((dict[str, list[str]], form([("a", "1"), ("a", "2")]), {"a": ["1", "2"]}) for form in FORMS),
    ],
    ids=lambda value: type(value).__name__,
)
async def test_value_arrives_as_the_declared_type(deliver, kind, value, arrives):
    assert describe(await deliver(kind, value)) == describe(arrives)


CYCLE = {}
CYCLE["self"] = CYCLE
BAG = Bag("a")
BAG["key"] = 1


@pytest.mark.parametrize(
    ("kind", "value", "text"),
    [
        (UNANNOTATED, {"lines": [{"due": date.max}]}, r"at lines\[0\]\.due: date is not plain data.*declare its type"),
        (Any, {"a b": (1, 2)}, r"at \['a b'\]: tuple is not plain data"),
        (Any, [Plan.PRO], r"at \[0\]: Plan is not plain data.*\.value"),
        (dict, {"counts": {1: 2}}, r"at counts\[1\]: the key is int.*dict\[int, Any\]"),
        (dict, {"id": 2**64}, "at id: the integer exceeds 64 bits; use a str"),
        (list[Note], [Note("\ud800")], r"at \[0\]\.text: the string has an unpaired surrogate"),
        (Any, CYCLE, "contains itself or is nested over 64 levels deep; flatten it"),
        (Any, nested(65), "nested over 64 levels"),
        (Any, "x" * 16_000_001, "exceeds the limit"),
        (Node, nested(sys.getrecursionlimit() // 4, Node), "nested too deeply"),
        (str, lazy(str, str)("a"), r"call str\(\) on it"),
        (Line, {"sku": "a", "parts": [{}]}, r"at parts\[0\]\.sku: Line requires this key"),
        (Line, {"sku": "a", "due": "soon"}, "at due: this str value cannot be serialized exactly as date"),
        (Page[int], {}, "at items: Page requires this key"),
        (list[Note], [changed(Note("a"), color="blue")], r"at \[0\]: 'color' is not an annotated field.*annotate it"),
        (Bag, BAG, "would change when it is loaded"),
        (dict[str, Cart], {"a": changed(Cart([]), items=["a", "b"])}, r"at a\.items: it could not be loaded.*relax"),
        (list[Annotated[int, msgspec.Meta(ge=0)]], [1, -1], r"at \[1\]: it could not be loaded again.*>= 0"),
        (Order, Order(at=time(9, tzinfo=tz.gettz("Europe/Berlin"))), r"Order\.at: this time would lose its zone"),
        (Order, Order(extra={"a": Decimal(1)}), r"Order\.extra\.a: this Decimal value would arrive as str"),
        *((dict, form([("a", "1"), ("a", "2")]), r"at a: .*2 values.*dict\[str, list\[str\]\]") for form in FORMS),
    ],
    ids=lambda value: type(value).__name__,
)
async def test_refusal_gives_the_path_and_a_remedy(deliver, kind, value, text):
    with pytest.raises(TypeError, match=f"invalid argument 'body': .*{text}"):
        await deliver(kind, value)


@pytest.mark.parametrize(("kind", "text"), [(object, "Any for JSON"), (Line | Page[int], r"use dict\[str, Any\]")])
async def test_unsupported_type_is_refused_at_the_decorator(deliver, kind, text):
    with pytest.raises(InvalidSetting, match=text):
        await deliver(kind, None)


async def test_untyped_payload_loses_no_value_of_a_form(autojump_clock):
    async with open_kv_client("embedded:") as kv, kv.producer("forms") as producer:
        with pytest.raises(PayloadRefused, match="'a' in the payload: the key has several values"):
            await producer.put(MultiValueDict({"a": ["1", "2"]}))
