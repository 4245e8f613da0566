"""Nested payloads have the bytes and the errors that encoding each value with its own call gives, as in 0.7.0."""

import array
import copy
import enum
from collections import OrderedDict

import msgspec
import pytest
from hypothesis import given, strategies as st

from actors.mq import PayloadDamaged, PayloadRefused
from actors.mq._payload._arrays import UnsupportedValue
from actors.mq._payload._codec import OUT_OF_BAND, pack, unpack
from actors.mq._payload._entries import MAX_DEPTH, check_key, write


class Color(enum.StrEnum):
    RED = "red"


EDGES = [
    *(2**64 - 1, -(2**63), "é", b"x" * OUT_OF_BAND, array.array("i", [1])),
    *("x" * (OUT_OF_BAND - 1), "x" * OUT_OF_BAND, "é" * (OUT_OF_BAND // 2)),
]
INVALID = [2**64, -(2**63) - 1, "\ud800", Color.RED, enum.IntEnum("Size", "ONE").ONE, OrderedDict(), {1}]
INVALID_KEYS = [1, None, "\ud800", Color.RED]
LEAVES = st.none() | st.booleans() | st.integers(-9, 9) | st.floats(allow_nan=False) | st.text() | st.binary()


def nested(leaves, keys):
    return st.recursive(leaves, lambda one: st.lists(one) | st.lists(one).map(tuple) | st.dictionaries(keys, one))


def wrapped(value, depth):
    for level in range(depth):
        value = {"a": value} if level % 2 else [value]
    return value


def place(path):
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path).removeprefix(".")


def plainly_encoded(value, buffers, path=()):
    if len(path) > MAX_DEPTH:
        raise PayloadRefused(place(path[:3]), f"it contains itself or is nested over {MAX_DEPTH} levels deep")
    if type(value) in (list, tuple):
        items = [plainly_encoded(item, buffers, (*path, index)) for index, item in enumerate(value)]
        return [3, items, type(value) is tuple]
    if type(value) is dict:
        for key in value:
            try:
                check_key(key)
            except UnsupportedValue as error:
                raise PayloadRefused(f"{place(path)}[{key!r}]", str(error)) from None
        return [4, {key: plainly_encoded(item, buffers, (*path, key)) for key, item in value.items()}]
    try:
        return None if value is None else write(value, buffers)
    except UnsupportedValue as error:
        raise PayloadRefused(place(path), str(error)) from None


def assert_same_as_plainly_encoded(payload):
    original, buffers = copy.deepcopy(payload), []
    try:
        head = msgspec.msgpack.encode((2, plainly_encoded(payload, buffers), {}))
    except PayloadRefused as error:
        expected = str(error)
    else:
        packed = pack(payload)
        assert (packed.head, list(packed.buffers)) == (head, buffers)
        assert unpack(packed.head, packed.buffers).payload == payload == original
        return
    with pytest.raises(PayloadRefused) as refused:
        pack(payload)
    assert str(refused.value) == expected


@given(nested(LEAVES | st.sampled_from(EDGES), st.text()))
def test_valid_data(value):
    assert_same_as_plainly_encoded([value])


@given(nested(LEAVES | st.sampled_from(INVALID), st.text() | st.sampled_from(INVALID_KEYS)))
def test_data_with_several_faults_reports_the_same_one(value):
    assert_same_as_plainly_encoded([value])


def test_each_edge_case_in_each_container():
    for value in *EDGES, *INVALID:
        assert_same_as_plainly_encoded([0, value])
        assert_same_as_plainly_encoded([{"é": value}])
    for key in INVALID_KEYS:
        assert_same_as_plainly_encoded([{"a": {1}, key: 1}])


@pytest.mark.parametrize("innermost", [[], {}, [1], {"a": None}], ids=repr)
def test_the_depth_limit(innermost):
    for depth in range(MAX_DEPTH - 2, MAX_DEPTH + 2):
        assert_same_as_plainly_encoded([wrapped(innermost, depth)])


@pytest.mark.parametrize("innermost", [[3, [1], False], [4, {"a": 1}]], ids=["list", "dict"])
def test_a_stored_leaf_beyond_the_depth_limit_is_damage(innermost):
    entry = innermost
    for _ in range(MAX_DEPTH):
        entry = [3, [entry], False]
    with pytest.raises(PayloadDamaged, match="nested over"):
        unpack(msgspec.msgpack.encode((2, entry, {})))
