"""The shortcuts for large values write the same bytes and refuse the same values as the general code."""

import dataclasses
import gc
import itertools
import os
import threading
import tracemalloc
from pathlib import Path
from typing import ClassVar, TypedDict

import attrs
import msgspec
import pytest

from transport.wire import _codec
from transport.wire._collector import LARGE_BYTES, without_collections
from transport.wire._renames import RenamedField
from transport.wire._values import ValueCodec, check_size, without_schema

LIMIT = 10**7


@dataclasses.dataclass
class Row:
    unit: ClassVar[str] = "kg"
    id: int = 0
    name: str = ""


@dataclasses.dataclass
class OtherRow(Row):
    pass


@attrs.define(slots=False)
class AttrsRow:
    id: int = 0
    name: str = ""


class Negated:
    """A descriptor that keeps another value in `__dict__`, under the name of its field."""

    def __get__(self, instance, owner):
        return 0 if instance is None else -vars(instance)["id"]

    def __set__(self, instance, value):
        vars(instance)["id"] = -value


@dataclasses.dataclass
class DescribedRow:
    id: int = Negated()
    name: str = ""


class Proxy:
    def __init__(self, target):
        self._target = target

    __class__ = property(lambda self: type(self._target))

    def __getattr__(self, name):
        return getattr(self._target, name)


def stored_fields(kind, value):
    return without_schema(ValueCodec(kind, LIMIT).encode_state(value))


@pytest.mark.parametrize("cls", [Row, AttrsRow, DescribedRow])
def test_an_instance_is_written_as_its_fields_in_their_declared_order(cls):
    row = cls(7, "a")
    vars(row)["id"] = vars(row).pop("id")
    vars(row)["__library__"] = 1
    assert stored_fields(list[cls], [row]) == msgspec.msgpack.encode([{"id": 7, "name": "a"}])


@pytest.mark.parametrize("kind", [Row, list[Row], dict[str, Row | None], Row | OtherRow])
def test_a_field_is_written_even_if_only_the_class_has_its_value(kind):
    """That is how msgspec loads a field that was added with a default."""

    def wrapped(row):
        return {list[Row]: [row], dict[str, Row | None]: {"a": row}}.get(kind, row)

    codec, attributes = ValueCodec(kind, LIMIT), {"id": 7, "name": "a", "unit": "kg", "__library__": 1}
    for count in range(len(attributes) + 1):
        for names in itertools.permutations(attributes, count):
            row = object.__new__(Row)
            vars(row).update({name: attributes[name] for name in names})
            assert codec.encode_state(wrapped(row)) == codec.encode_state(wrapped(Row(row.id, row.name))), names


def test_a_field_without_a_default_must_be_set():
    @dataclasses.dataclass
    class Point:
        x: int

    vars(point := object.__new__(Point)).update(__library__=1)
    with pytest.raises(ValueError, match="'x'"):
        ValueCodec(Point, LIMIT).encode_state(point)


def test_a_default_that_a_class_gains_later_does_not_hide_an_extra_attribute():
    @dataclasses.dataclass
    class Point:
        x: int

    codec = ValueCodec(Point, LIMIT)
    Point.x = 0
    vars(point := object.__new__(Point)).update(y=1)
    with pytest.raises(ValueError, match="'y'"):
        codec.encode_state(point)


@pytest.mark.parametrize("wrap", [lambda text: text, lambda text: [text], lambda text: Row(1, text)])
def test_a_huge_value_in_a_field_for_numbers_is_refused_without_a_copy(wrap):
    codec, rows = ValueCodec(list[Row], LIMIT), [Row()] * 100 + [Row(wrap("x" * 2 * LIMIT))]
    tracemalloc.start()
    try:
        with pytest.raises(ValueError, match="cannot be serialized exactly as int"):
            codec.encode(rows)
        assert tracemalloc.get_traced_memory()[1] < LIMIT
    finally:
        tracemalloc.stop()


def test_a_message_that_arrived_without_a_field_is_forwarded_with_it():
    codec = _codec.build_codec("row", Row)
    received = codec.read(msgspec.msgpack.encode({"id": 2}), b"")
    assert codec.write(received)[0] == msgspec.msgpack.encode({"id": 2, "name": ""})


def test_a_lazy_proxy_is_written_as_its_target():
    assert stored_fields(list[Row], [Row(1), Proxy(Row(2))]) == stored_fields(list[Row], [Row(1), Row(2)])


@pytest.mark.parametrize("slots", [False, True])
@pytest.mark.parametrize("count", [14, 15, 16])
def test_class_variables_do_not_count_as_fields(slots, count):
    fields = {f"field{number}": number for number in range(count)}
    cls = dataclasses.make_dataclass("Wide", [*((name, int) for name in fields), ("k", ClassVar[int], 1)], slots=slots)
    codec = ValueCodec(cls, LIMIT)
    assert codec.decode(codec.encode(cls(**fields))) == cls(**fields)
    assert stored_fields(cls, cls(**fields)) == msgspec.msgpack.encode(fields)


def row_with_attribute():
    row = Row()
    row.note = "lost"
    return row


@pytest.mark.parametrize("wrong", [OtherRow(), {"id": 0, "name": ""}, Row("0"), row_with_attribute()])
def test_one_wrong_item_among_many_is_refused(wrong):
    with pytest.raises(ValueError, match=r"\[50\]"):
        ValueCodec(list[Row], LIMIT).encode_state([Row()] * 50 + [wrong])


@pytest.mark.parametrize("count", [10, 100])
def test_the_size_of_many_instances_is_the_sum_of_their_sizes(count):
    rows, size = [Row(1, "x" * 1000)] * count, 1002 * count
    check_size(rows, size)
    with pytest.raises(ValueError, match=f"at least {size} bytes"):
        check_size(rows, size - 1)


def test_only_a_message_from_other_classes_is_searched_for_renames(monkeypatch):
    searched = []
    monkeypatch.setattr(_codec, "check_names", lambda data, value: searched.append(value))
    codec = _codec.build_codec("rows", list[Row])
    assert codec.read(*codec.write([Row(1, "a")])) == [Row(1, "a")]
    assert codec.read(msgspec.msgpack.encode([{"id": 2, "title": "a"}]), b"") == [Row(2)]
    assert searched == [[Row(2)]]


@dataclasses.dataclass
class Upload:
    content: bytes
    row: Row | OtherRow
    name: str = ""


def test_that_also_holds_for_a_message_with_a_body_and_a_union(monkeypatch):
    codec, upload = _codec.build_codec("upload", Upload), Upload(b"content", OtherRow(1, "a"))
    fields, body = codec.write(upload)
    for renamed in (fields.replace(b"name", b"text", 1), b"text".join(fields.rsplit(b"name", 1))):
        with pytest.raises(RenamedField, match="'text'"):
            codec.read(renamed, body)
    monkeypatch.setattr(_codec, "check_names", None)
    assert codec.read(fields, body) == upload


@attrs.frozen
class Converted:
    rows: dict[str, tuple[int, Row]] = attrs.field(converter=dict)
    children: list[Converted] = attrs.Factory(list)


class Keyed(TypedDict, total=False):
    row: Row | Path | None
    other: Row


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Converted, Converted({}, [Converted({"a": (1, Row())})])),
        (Keyed, {"row": Row()}),
        (Row | frozenset[int], Row()),
    ],
)
def test_that_also_holds_for_recursive_classes_converters_and_typed_dicts(kind, value, monkeypatch):
    codec = _codec.build_codec("value", kind)
    fields, body = codec.write(value)
    with pytest.raises(RenamedField, match="'text'"):
        codec.read(fields.replace(b"name", b"text"), body)
    monkeypatch.setattr(_codec, "check_names", None)
    assert codec.read(fields, body) == value


def test_a_rename_is_found_under_a_key_that_is_no_valid_field_name():
    codec = _codec.build_codec("value", TypedDict("Quoted", {'"row"': Row}))
    fields, body = codec.write({'"row"': Row()})
    with pytest.raises(RenamedField, match="'text'"):
        codec.read(fields.replace(b"name", b"text"), body)


def test_the_search_for_a_rename_skips_the_scalars_of_a_set():
    @attrs.frozen
    class Tag:
        id: int
        name: str = ""

    codec = _codec.build_codec("tags", frozenset[Tag | int | None])
    assert codec.read(msgspec.msgpack.encode([None, 7, {"id": 1}]), b"") == {None, 7, Tag(1)}


@pytest.fixture
def restores_collector():
    was_enabled = gc.isenabled()
    gc.enable()
    yield
    (gc.enable if was_enabled else gc.disable)()


@pytest.mark.usefixtures("restores_collector")
class TestCollector:
    def test_a_large_value_is_decoded_without_a_collection_in_between(self):
        codec, generations = ValueCodec(list[Row], LIMIT), []
        data = codec.encode_state([Row()] * LARGE_BYTES)
        gc.callbacks.append(lambda phase, info: generations.append(info["generation"]))
        try:
            rows = codec.decode_own(data)
        finally:
            gc.callbacks.pop()
        assert len(rows) == LARGE_BYTES
        assert len(generations) <= 2  # One may start and stop afterward.

    @pytest.mark.parametrize("is_enabled", [False, True])
    def test_it_is_left_as_it_was_also_after_an_error(self, is_enabled):
        (gc.enable if is_enabled else gc.disable)()
        assert without_collections(lambda data: gc.isenabled(), b"") is False
        with pytest.raises(ValueError, match="invalid literal"):
            without_collections(int, b"x")
        assert gc.isenabled() == is_enabled

    @pytest.mark.system
    @pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
    def test_it_runs_in_a_child_that_another_thread_has_forked(self):
        barrier = threading.Barrier(2)
        thread = threading.Thread(target=without_collections, args=(lambda _: (barrier.wait(), barrier.wait()), b""))
        thread.start()
        barrier.wait()
        if (child := os.fork()) == 0:
            os._exit(0 if gc.isenabled() else 1)
        barrier.wait()
        thread.join()
        assert os.waitpid(child, 0)[1] == 0
