"""Ordinary classes are written without a trial decode. The test for that reads details of generated code, which can
differ in each version of Python and attrs."""

import dataclasses

import attrs
import pytest

from transport.wire._parser import parse
from transport.wire._trial import is_plain

DECORATORS = [
    dataclasses.dataclass,
    dataclasses.dataclass(frozen=True, slots=True, kw_only=True),
    attrs.define,
    attrs.define(slots=False),
    attrs.frozen,
]


def record(decorator, **attributes):
    return decorator(type("Record", (), {"__annotations__": {"id": int, "name": str}, "name": "", **attributes}))


@pytest.mark.parametrize("decorator", DECORATORS)
def test_ordinary_class_needs_no_trial(decorator):
    assert is_plain(parse(list[record(decorator) | None]))


@pytest.mark.parametrize("decorator", [dataclasses.dataclass(init=False), attrs.define])
def test_class_with_its_own_initializer_needs_a_trial(decorator):
    assert not is_plain(parse(record(decorator, __init__=lambda self, id, name: None)))
