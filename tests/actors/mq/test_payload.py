"""The payload codec: what goes in comes out, to the last bit; what cannot go in is refused by name; damage is told."""

from __future__ import annotations

import array
import enum
import math
import struct
import sys
import tracemalloc
from typing import Any

import msgspec
import pytest
from hypothesis import example, given, strategies as st

from actors.mq import PayloadDamaged, PayloadRefused
from actors.mq._payload._codec import FORMAT, OUT_OF_BAND, Packed, Unpacked, pack, unpack

MIB = 1024 * 1024


def sent(payload: Any, headers: Any = None) -> Unpacked:
    packed = pack(payload, headers)
    return unpack(packed.head, packed.buffers)


def exactly(value: object) -> object:
    """Something that is equal only for values of the same type and bits."""
    match value:
        case float():
            return float, struct.pack("d", value)
        case memoryview():
            return memoryview, value.format, value.shape, value.tobytes()
        case dict():
            return [(key, exactly(one)) for key, one in value.items()]
        case _:
            return type(value), value


# ---------------------------------------------------------------- bytes


@pytest.mark.parametrize("size", [0, 1, 255, 1024, OUT_OF_BAND - 1, OUT_OF_BAND, OUT_OF_BAND + 1, MIB])
def test_bytes_come_back_as_bytes(size: int) -> None:
    payload = bytes(range(256)) * (size // 256) + bytes(range(size % 256))
    packed = pack(payload)
    assert unpack(packed.head, packed.buffers) == Unpacked(payload, {})
    assert len(packed.buffers) == (size >= OUT_OF_BAND)
    assert packed.size == (size if packed.buffers else len(packed.head))  # so four quarters fill a MiB
    assert len(packed.head) <= (0 if packed.buffers else size) + 12


def test_large_bytes_are_never_copied() -> None:
    payload = bytes(OUT_OF_BAND)
    packed = pack(payload, {"trace": payload})
    assert packed.buffers[0] is payload
    assert packed.buffers[1] is payload
    back = unpack(packed.head, packed.buffers)
    assert back.payload is payload
    assert back.headers["trace"] is payload


@pytest.mark.parametrize("size", [10, OUT_OF_BAND])
@pytest.mark.parametrize("kind", [bytearray, memoryview, lambda raw: array.array("B", raw)])
def test_any_buffer_of_bytes_is_a_payload(kind: Any, size: int) -> None:
    raw = b"\x01" * size
    back = sent(kind(raw), {"n": 1})
    assert (exactly(back.payload), back.headers) == (exactly(raw), {"n": 1})


def test_a_store_may_give_views() -> None:
    raw = bytes(range(256)) * 100
    head, (buffer,) = pack(raw).head, pack(raw).buffers
    assert exactly(unpack(memoryview(head), [memoryview(buffer)]).payload) == exactly(raw)
    packed = pack({"raw": raw})
    assert exactly(unpack(packed.head, [memoryview(packed.buffers[0])]).payload) == exactly({"raw": raw})


# ---------------------------------------------------------------- mappings

texts = st.text(st.characters(exclude_categories=["Cs"]))
scalars = st.one_of(
    st.booleans(), st.integers(-(1 << 63), (1 << 64) - 1), st.floats(), texts, st.binary(), st.just(b"x" * OUT_OF_BAND)
)


def views(letter: str) -> st.SearchStrategy[memoryview]:
    def shaped(shape: list[int]) -> st.SearchStrategy[memoryview]:
        size = math.prod(shape) * struct.calcsize(letter)
        return st.binary(min_size=size, max_size=size).map(lambda raw: memoryview(raw).cast("B").cast(letter, shape))  # type: ignore[call-overload]

    return st.lists(st.integers(1, 4), max_size=3).flatmap(shaped)


arrays = st.sampled_from("bBchHiIlLqQfd").flatmap(views)


@given(st.dictionaries(texts, scalars | arrays), st.dictionaries(texts, scalars))
@example({"true": True, "one": 1, "float": 1.0, "zero": -0.0, "inf": -math.inf, "text": "1", "bytes": b"1"}, {})
@example(
    {"long": "ä" * OUT_OF_BAND, "view": memoryview(bytes(OUT_OF_BAND)).cast("d", (2, OUT_OF_BAND // 16))}, {"": "x"}
)
def test_each_value_comes_back_as_it_was_and_in_its_place(payload: dict[str, Any], headers: dict[str, Any]) -> None:
    back = sent(payload, headers)
    assert exactly(back.payload) == exactly(payload)
    assert exactly(back.headers) == exactly(headers)


@pytest.mark.parametrize("bits", [0x7FF8000000000000, 0xFFF8000000000001, 0x7FFFFFFFFFFFFFFF, 0x8000000000000000, 1])
def test_the_bits_of_a_float_are_kept(bits: int) -> None:
    raw = bits.to_bytes(8, "little")
    (value,) = struct.unpack("<d", raw)
    assert struct.pack("<d", sent({"x": value}).payload["x"]) == raw  # type: ignore[call-overload]


def test_arrays_come_back_read_only_and_large_ones_on_the_same_memory() -> None:
    source = array.array("d", range(OUT_OF_BAND))
    packed = pack({"large": source, "small": bytearray(b"ab"), "none": array.array("i")})
    source[1] = 7.5
    payload: Any = unpack(packed.head, packed.buffers).payload
    assert payload["large"][1] == 7.5
    assert payload["large"].readonly
    assert payload["small"].readonly
    assert exactly(payload["none"]) == exactly(memoryview(array.array("i")))


def test_a_view_without_elements_has_one_dimension() -> None:
    payload: Any = sent({"x": memoryview(bytes(48)).cast("d", (2, 3))[:0]}).payload
    assert exactly(payload["x"]) == exactly(memoryview(array.array("d")))


def test_a_large_array_costs_no_memory() -> None:
    source = bytearray(16 * MIB)
    tracemalloc.start()
    try:
        back = sent({"frame": memoryview(source).cast("f", (4, MIB))})
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert back.payload["frame"].shape == (4, MIB)  # type: ignore[call-overload,union-attr]
    assert peak < MIB


def test_a_long_text_stays_out_of_the_head() -> None:
    packed = pack({"text": "ä" * (OUT_OF_BAND // 2)})
    assert len(packed.head) < 30
    assert [len(buffer) for buffer in packed.buffers] == [OUT_OF_BAND]


def test_a_packed_payload_does_not_show_what_it_carries() -> None:
    assert repr(pack(b"secret")) == "<Packed of 10 bytes>"


# ---------------------------------------------------------------- what is refused


class Colour(enum.IntEnum):
    RED = 1


class Name(str):
    __slots__ = ()


class Tensor:
    """As one of a library that lends its memory by DLPack only."""

    def __init__(self, lent: Any) -> None:
        self.lent = lent

    def __dlpack__(self) -> object:
        raise NotImplementedError

    def __array__(self, dtype: Any = None, copy: Any = None) -> Any:
        if isinstance(self.lent, Exception):
            raise self.lent
        return self.lent


@pytest.mark.parametrize(
    ("value", "says"),
    [
        ({1}, "type set is not supported"),
        (1 << 64, "exceeds 64 bits; use a string"),
        (-(1 << 63) - 1, "exceeds 64 bits"),
        ("\ud800", "unpaired surrogate"),
        (Colour.RED, "type Colour is not supported"),
        (Name("x"), "type Name is not supported"),
        (memoryview(bytes(8))[::2], "not C-contiguous; use a contiguous copy"),
        (array.array("u", "x"), "buffer format 'w' is not supported"),
        (struct, "type module is not supported"),
    ],
)
@pytest.mark.parametrize("place", ["payload", "headers"])
def test_a_value_that_cannot_be_sent_is_named(value: Any, says: str, place: str) -> None:
    values = {"good": 1, "bad": value}
    with pytest.raises(PayloadRefused) as caught:
        pack(values) if place == "payload" else pack(b"", values)
    assert (caught.value.part, caught.value.place) == ("bad", place)
    assert str(caught.value).startswith(f"Cannot serialize 'bad' in the {place}: ")
    assert says in str(caught.value)


@pytest.mark.parametrize("value", [{"nested": 1}, [1], None])
def test_headers_refuse_nested_data(value: Any) -> None:
    with pytest.raises(PayloadRefused, match=f"'bad' in the headers: type {type(value).__name__} is not supported"):
        pack(b"", {"bad": value})


def test_headers_have_no_arrays() -> None:
    with pytest.raises(PayloadRefused, match=r"'x' in the headers: headers cannot contain an array; put it in the"):
        pack(b"", {"x": bytearray(b"x")})  # type: ignore[dict-item]


@pytest.mark.parametrize("key", [1, None, b"x", Name("x"), "\udfff"])
def test_a_key_that_is_no_text_is_refused(key: Any) -> None:
    with pytest.raises(PayloadRefused) as caught:
        pack({key: 1})
    assert caught.value.part is key


@pytest.mark.parametrize(
    "payload", [object(), None, {b"x"}, array.array("d", [1.0]), memoryview(b"1234").cast("B", (2, 2))]
)
def test_a_whole_that_is_no_bytes_is_refused(payload: Any) -> None:
    with pytest.raises(PayloadRefused, match=r"Cannot serialize the payload: (type|an array)") as caught:
        pack(payload)
    assert caught.value.part is None


def test_a_tensor_needs_numpy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "numpy", raising=False)
    with pytest.raises(PayloadRefused, match="type Tensor requires NumPy; import numpy first"):
        pack({"x": Tensor(None)})


# ---------------------------------------------------------------- damage

SAMPLES = [
    pack(b"x" * 40),
    pack(b"x" * OUT_OF_BAND, {"id": 1, "name": "n", "raw": b"r", "on": True, "at": 1.5}),
    pack(
        {"a": array.array("d", [1, 2]), "b": "ä" * OUT_OF_BAND, "c": memoryview(bytes(24)).cast("h", (3, 4)), "d": b"z"}
    ),
    pack({"frame": memoryview(bytes(2 * OUT_OF_BAND)).cast("i", (4, OUT_OF_BAND // 8))}),
    pack({"nested": [None, ("x", {"y": b"z" * OUT_OF_BAND})]}, {"id": 1}),
]


def told(head: bytes, buffers: Any = ()) -> None:
    """It is read, or told as damaged: any other error leaves here."""
    try:
        unpack(head, buffers)
    except PayloadDamaged as error:
        assert str(error).startswith("Cannot read a stored payload: ")


@given(st.binary(), st.lists(st.binary(), max_size=2))
@example(b"\x92\x01" + b"\x91" * 100_000, [])
@example(b"\x92\x02" + b"\x91" * 100_000, [])
@example(b"\x92\x01\xdd\xff\xff\xff\xff", [])
@example(b"\x92\x01\x81\xa1\xff\x01", [])
def test_foreign_bytes_are_told(head: bytes, buffers: list[bytes]) -> None:
    told(head, buffers)


@pytest.mark.parametrize("claim", [b"\xdd", b"\xdf", b"\xc6", b"\xdb", b"\x81\xa1x\x93\x02\xc4\x00\x94\xa1<\xa1d\xdd"])
def test_a_length_that_is_only_claimed_takes_no_memory(claim: bytes) -> None:
    tracemalloc.start()
    try:
        with pytest.raises(PayloadDamaged):
            unpack(b"\x92\x01" + claim + b"\x7f\xff\xff\xff")
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < MIB


@given(st.sampled_from(SAMPLES), st.data())
def test_changed_bytes_are_told_or_read(packed: Packed, data: st.DataObject) -> None:
    head, buffers = bytearray(packed.head), list(packed.buffers)
    for _ in range(data.draw(st.integers(1, 3))):
        head[data.draw(st.integers(0, len(head) - 1))] = data.draw(st.integers(0, 255))
    told(bytes(head), buffers)


entries = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-1, 1 << 63)
    | st.sampled_from(["<", ">", "d", "c", "F", "O"])
    | st.binary(max_size=16),
    lambda inner: st.lists(inner, max_size=4),
    max_leaves=8,
)


@given(entries)
@example([2, b"", ["<", "d", [1 << 62, 0], False]])
@example([2, b"", ["<", "d", [1 << 62, 0], True]])
@example([2, b"x", ["<", "B", [1] * 65, False]])
@example([2, b"x", ["<", "B", [1] * 65, True]])
@example([2, b"x", ["<", "B", [-1, -1], False]])
@example([2, b"x", ["<", "B", [-1, -1], True]])
@example([2, b"", ["<", "O", [0], False]])
def test_made_up_entries_are_told_or_read(entry: object) -> None:
    told(msgspec.msgpack.encode([FORMAT, {"x": entry}]))


@pytest.mark.parametrize("packed", SAMPLES)
def test_a_head_that_was_cut_is_told(packed: Packed) -> None:
    for end in range(len(packed.head)):
        with pytest.raises(PayloadDamaged):
            unpack(packed.head[:end], packed.buffers)
    with pytest.raises(PayloadDamaged):
        unpack(packed.head + b"\x00", packed.buffers)


@pytest.mark.parametrize("packed", SAMPLES[1:])
def test_buffers_that_do_not_fit_are_told(packed: Packed) -> None:
    (buffer,) = packed.buffers
    with pytest.raises(PayloadDamaged, match="a buffer is missing"):
        unpack(packed.head)
    with pytest.raises(PayloadDamaged, match=rf"a buffer has {len(buffer) - 1} bytes instead of {len(buffer)}"):
        unpack(packed.head, [buffer[1:]])
    with pytest.raises(PayloadDamaged, match=rf"a buffer has {len(buffer) + 1} bytes instead of {len(buffer)}"):
        unpack(packed.head, [bytes(buffer) + b"x"])
    with pytest.raises(PayloadDamaged, match="it has 1 buffers too many"):
        unpack(packed.head, [buffer, b""])


def test_small_bytes_have_no_buffers() -> None:
    with pytest.raises(PayloadDamaged, match="it has 1 buffers too many"):
        unpack(pack(b"x").head, [b"x"])


def test_text_that_is_not_utf_8_is_told() -> None:
    packed = pack({"text": "x" * OUT_OF_BAND})
    with pytest.raises(PayloadDamaged, match="a string is not valid UTF-8"):
        unpack(packed.head, [b"\xff" * OUT_OF_BAND])


@pytest.mark.parametrize("numpy", [False, True])
@pytest.mark.parametrize("shape", [[], [1], [3], [2, 2], [0], [-2], [-1, -2]])
def test_a_shape_that_does_not_fit_is_told(shape: list[int], numpy: bool) -> None:
    head = msgspec.msgpack.encode(
        [FORMAT, {"x": [2, bytes(16), ["<" if sys.byteorder == "little" else ">", "d", shape, numpy]]}]
    )
    with pytest.raises(PayloadDamaged, match="array"):
        unpack(head)


@pytest.mark.parametrize("layout", [["<" * MIB, "d", [1]], ["<", "d" * MIB, [1]], ["<", "d", [1 << 60] * 10_000]])
def test_damage_is_told_in_few_words(layout: list[Any]) -> None:
    with pytest.raises(PayloadDamaged) as caught:
        unpack(msgspec.msgpack.encode([FORMAT, {"x": [2, bytes(8), [*layout, False]]}]))
    assert len(str(caught.value)) < 200


def test_an_array_of_another_byte_order_is_told() -> None:
    other = ">" if sys.byteorder == "little" else "<"
    head = msgspec.msgpack.encode([FORMAT, {"x": [2, bytes(8), [other, "d", [1], False]]}])
    with pytest.raises(PayloadDamaged, match=f"unsupported array element type '{other}d'"):
        unpack(head)


@pytest.mark.parametrize("rest", [[b"payload"], [{"new": "form"}, 1, 2, 3], []])
def test_a_newer_format_is_refused_with_both_numbers(rest: list[Any]) -> None:
    with pytest.raises(PayloadDamaged, match="it has format 3, but this version reads 2") as caught:
        unpack(msgspec.msgpack.encode([3, *rest]))
    assert caught.value.format == 3


@pytest.mark.parametrize("head", [b"", *map(msgspec.msgpack.encode, ([0, b"x"], [FORMAT, 1.5], "text", {"x": 1}))])
def test_other_heads_are_no_newer_format(head: bytes) -> None:
    with pytest.raises(PayloadDamaged, match="was not written by a channel") as caught:
        unpack(head)
    assert caught.value.format is None
