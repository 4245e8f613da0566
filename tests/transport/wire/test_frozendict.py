"""A `frozendict` arrives as one where it is declared, and is refused where it would lose its class."""

# The generated classes need annotations that are objects.

import dataclasses
from collections.abc import Mapping
from datetime import date, datetime
from pathlib import Path
from typing import Any, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import attrs
import pydantic
import pytest

from tests._subprocess import collect, start
from transport.wire import ClassUnfit, MessageRefused, MessageUnfit, NamesSent

from .test_round_trip import Cents, Credit, Debit, message_with, registry, transfer

ZONED = datetime(2030, 1, 1, tzinfo=ZoneInfo("Europe/Paris"))


class Options(TypedDict):
    limits: frozendict[str, int]


class Item(pydantic.BaseModel):
    count: int = 0


@dataclasses.dataclass
class Box[T]:
    items: frozendict[str, T]


def model_with(kind):
    return pydantic.create_model("Message", field=(kind, ...))


EXACT = [
    (frozendict[str, int], frozendict(b=1, a=2)),
    (frozendict[str, int], frozendict()),
    (frozendict, frozendict(a=[1, {"b": None}])),
    (frozendict[UUID, tuple[date, ...]], frozendict({UUID(int=1): (date.min,)})),
    (frozendict[Path, Path], frozendict({Path("a"): Path("b")})),
    (frozendict[str, datetime], frozendict(a=ZONED)),
    (frozendict[str, frozendict[int, frozenset[int]]], frozendict(a=frozendict({1: frozenset({2})}))),
    (frozenset[frozendict[str, int]], frozenset({frozendict(a=1)})),
    (frozendict[str, Item], frozendict(a=Item(count=1))),
    (frozendict[str, int] | list[int] | None, frozendict(a=1)),
    (frozendict[str, Item] | int, frozendict(a=Item(count=1))),
    (Options, {"limits": frozendict(a=1)}),
]


@pytest.mark.parametrize("make", [message_with, model_with])
@pytest.mark.parametrize(("kind", "value"), EXACT, ids=str)
def test_a_declared_frozendict_arrives_as_one(make, kind, value):
    assert repr(transfer(make(kind)(field=value)).field) == repr(value)


@pytest.mark.parametrize(
    ("kind", "value", "expected"),
    [
        (frozendict[str, float], {"a": 1}, frozendict(a=1.0)),
        (dict[str, int], frozendict(a=1), {"a": 1}),
        (frozendict[str, Credit | Debit], {"a": Debit(1)}, frozendict(a=Debit(1))),
        (Box[Credit], Box({"a": Credit(1)}), Box(frozendict(a=Credit(1)))),
    ],
)
def test_a_mapping_arrives_as_its_declared_type(kind, value, expected):
    assert repr(transfer(message_with(kind)(value)).field) == repr(expected)


def test_a_field_can_change_between_dict_and_frozendict():
    classes = [message_with(kind[str, int]) for kind in (dict, frozendict)]
    written = [registry(cls).write(cls(frozendict(a=1)), NamesSent(lambda *_: None)) for cls in classes]
    assert written[0] == written[1]


@pytest.mark.parametrize("make", [message_with, model_with])
@pytest.mark.parametrize(("kind", "value"), [(Any, frozendict(a={})), (dict, {"a": frozendict()})])
def test_a_frozendict_in_plain_data_arrives_as_a_dict_like_any_other_mapping(make, kind, value):
    assert repr(transfer(make(kind)(field=value)).field) == "{'a': {}}"


@pytest.mark.parametrize(
    ("kind", "value"), [(frozendict[str, int], frozendict(a="1")), (frozendict[str, Cents], frozendict(a=Cents(1)))]
)
def test_an_item_that_would_change_is_refused(kind, value):
    with pytest.raises((MessageRefused, MessageUnfit), match=r"field\.a"):
        transfer(message_with(kind)(value))


@pytest.mark.parametrize(
    "kind",
    [
        frozendict[str],
        frozendict[float, int],
        frozendict[str, int] | dict[str, int],
        frozendict[str, Path] | dict[str, int],
        frozendict[str, int] | Credit,
        frozendict | Any,
        set[frozendict[str, list[int]]],
    ],
    ids=str,
)
def test_a_type_that_cannot_be_restored_is_refused(kind):
    with pytest.raises(ClassUnfit):
        registry(message_with(kind))


@pytest.mark.parametrize("kind", [dict[str, Any], Mapping[str, int]], ids=str)
def test_a_frozendict_can_be_the_default_of_a_mapping_in_a_model(kind):
    assert transfer(pydantic.create_model("Message", field=(kind, frozendict(a=1)))()).field == {"a": 1}


def test_a_default_of_a_model_can_have_a_nested_frozendict():
    field = Mapping[str, Mapping[str, int]], frozendict(a=frozendict(b=1))
    assert transfer(pydantic.create_model("Message", field=field)()).field == {"a": {"b": 1}}


def test_a_model_keeps_a_frozendict_in_a_union_with_a_dict():
    message = model_with(dict[str, int] | frozendict[str, int])(field=frozendict(a=1))
    assert repr(transfer(message)) == repr(message)


def test_a_model_in_a_frozendict_keeps_its_unset_fields():
    message = model_with(frozendict[str, Item])(field=frozendict(a=Item(), b=Item(count=0)))
    assert [item.model_fields_set for item in transfer(message).field.values()] == [set(), {"count"}]


def test_a_renamed_field_in_a_frozendict_is_refused():
    old, new = (attrs.make_class("Row", {name: attrs.field(type=int, default=0)}) for name in ("old", "new"))
    sent, received = (message_with(frozendict[str, cls]) for cls in (old, new))
    with pytest.raises(Exception, match="as after a rename"):
        transfer(sent(frozendict(a=old(1))), receiver=registry(received))


@pytest.mark.system
def test_a_registration_keeps_its_format():
    program = """
from dataclasses import make_dataclass
from transport.wire import Messages, NamesReceived, NamesSent, register_type

def structure(pairs, cls):
    assert cls is frozendict
    return cls(pairs)

register_type(frozendict, list[tuple[str, int]], unstructure=lambda value: [*value.items()], structure=structure)
message = make_dataclass("Message", [("field", frozendict)])(frozendict(a=1))
messages, names = Messages(), NamesReceived()
messages.add(type(message), name="message")
meta, body = messages.write(message, NamesSent(names.learn))
assert messages.read(meta, body, names) == message
assert b"\\x91\\x92\\xa1a\\x01" in meta
"""
    assert collect(start("-c", program)) == (0, "", "")
