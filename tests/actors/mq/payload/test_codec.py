"""The payload codec: exact round trips, unsupported values and corruption."""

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
    """Return a key that is equal only for values with the same type and bits."""
    match value:
        case float():
            return float, struct.pack("d", value)
        case memoryview():
            return memoryview, value.format, value.shape, value.tobytes()
        case dict():
            return [(key, exactly(one)) for key, one in value.items()]
        case _:
            return type(value), value


# -- bytes


@pytest.mark.parametrize("size", [0, 1, 255, 1024, OUT_OF_BAND - 1, OUT_OF_BAND, OUT_OF_BAND + 1, MIB])
def test_bytes_round_trip(size: int) -> None:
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
def test_any_byte_buffer_is_accepted(kind: Any, size: int) -> None:
    raw = b"\x01" * size
    back = sent(kind(raw), {"n": 1})
    assert (exactly(back.payload), back.headers) == (exactly(raw), {"n": 1})


def test_unpack_accepts_memoryviews() -> None:
    raw = bytes(range(256)) * 100
    head, (buffer,) = pack(raw).head, pack(raw).buffers
    assert exactly(unpack(memoryview(head), [memoryview(buffer)]).payload) == exactly(raw)
    packed = pack({"raw": raw})
    assert exactly(unpack(packed.head, [memoryview(packed.buffers[0])]).payload) == exactly({"raw": raw})


# -- mappings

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
def test_mapping_values_and_order_round_trip(payload: dict[str, Any], headers: dict[str, Any]) -> None:
    back = sent(payload, headers)
    assert exactly(back.payload) == exactly(payload)
    assert exactly(back.headers) == exactly(headers)


@pytest.mark.parametrize("bits", [0x7FF8000000000000, 0xFFF8000000000001, 0x7FFFFFFFFFFFFFFF, 0x8000000000000000, 1])
def test_float_bits_are_preserved(bits: int) -> None:
    raw = bits.to_bytes(8, "little")
    (value,) = struct.unpack("<d", raw)
    assert struct.pack("<d", sent({"x": value}).payload["x"]) == raw  # type: ignore[call-overload]


def test_arrays_are_read_only_and_large_ones_zero_copy() -> None:
    source = array.array("d", range(OUT_OF_BAND))
    packed = pack({"large": source, "small": bytearray(b"ab"), "none": array.array("i")})
    source[1] = 7.5
    payload: Any = unpack(packed.head, packed.buffers).payload
    assert payload["large"][1] == 7.5
    assert payload["large"].readonly
    assert payload["small"].readonly
    assert exactly(payload["none"]) == exactly(memoryview(array.array("i")))


def test_empty_view_has_one_dimension() -> None:
    payload: Any = sent({"x": memoryview(bytes(48)).cast("d", (2, 3))[:0]}).payload
    assert exactly(payload["x"]) == exactly(memoryview(array.array("d")))


def test_large_array_is_not_copied() -> None:
    source = bytearray(16 * MIB)
    tracemalloc.start()
    try:
        back = sent({"frame": memoryview(source).cast("f", (4, MIB))})
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert back.payload["frame"].shape == (4, MIB)  # type: ignore[call-overload,union-attr]
    assert peak < MIB


def test_long_string_is_stored_out_of_band() -> None:
    packed = pack({"text": "ä" * (OUT_OF_BAND // 2)})
    assert len(packed.head) < 30
    assert [len(buffer) for buffer in packed.buffers] == [OUT_OF_BAND]


def test_packed_repr_hides_the_content() -> None:
    assert repr(pack(b"secret")) == "<Packed of 10 bytes>"


# -- unsupported values


class Color(enum.IntEnum):
    RED = 1


class Name(str):
    __slots__ = ()


class Tensor:
    """A tensor that supports DLPack but not the buffer protocol."""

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
        (Color.RED, "type Color is not supported"),
        (Name("x"), "type Name is not supported"),
        (memoryview(bytes(8))[::2], "not C-contiguous; use a contiguous copy"),
        (array.array("w", "x"), "buffer format 'w' is not supported"),
        (struct, "type module is not supported"),
    ],
)
@pytest.mark.parametrize("place", ["payload", "headers"])
def test_unsupported_value_error_names_the_key(value: Any, says: str, place: str) -> None:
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


def test_headers_refuse_arrays() -> None:
    with pytest.raises(PayloadRefused, match=r"'x' in the headers: headers cannot contain an array; put it in the"):
        pack(b"", {"x": bytearray(b"x")})  # type: ignore[dict-item]


@pytest.mark.parametrize("key", [1, None, b"x", Name("x"), "\udfff"])
def test_invalid_key_is_refused(key: Any) -> None:
    with pytest.raises(PayloadRefused) as caught:
        pack({key: 1})
    assert caught.value.part is key


@pytest.mark.parametrize(
    "payload", [object(), None, {b"x"}, array.array("d", [1.0]), memoryview(b"1234").cast("B", (2, 2))]
)
def test_unsupported_payload_type_is_refused(payload: Any) -> None:
    with pytest.raises(PayloadRefused, match=r"Cannot serialize the payload: (type|an array)") as caught:
        pack(payload)
    assert caught.value.part is None


def test_a_tensor_needs_numpy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "numpy", raising=False)
    with pytest.raises(PayloadRefused, match="type Tensor requires NumPy; import numpy first"):
        pack({"x": Tensor(None)})


# -- corruption

SAMPLES = [
    pack(b"x" * 40),
    pack(b"x" * OUT_OF_BAND, {"id": 1, "name": "n", "raw": b"r", "on": True, "at": 1.5}),
    pack(
        {"a": array.array("d", [1, 2]), "b": "ä" * OUT_OF_BAND, "c": memoryview(bytes(24)).cast("h", (3, 4)), "d": b"z"}
    ),
    pack({"frame": memoryview(bytes(2 * OUT_OF_BAND)).cast("i", (4, OUT_OF_BAND // 8))}),
    pack({"nested": [None, ("x", {"y": b"z" * OUT_OF_BAND})]}, {"id": 1}),
]


def check_unpack(head: bytes, buffers: Any = ()) -> None:
    """Assert that unpacking either succeeds or raises PayloadDamaged."""
    try:
        unpack(head, buffers)
    except PayloadDamaged as error:
        assert str(error).startswith("Cannot read a stored payload: ")


@given(st.binary(), st.lists(st.binary(), max_size=2))
@example(b"\x92\x01" + b"\x91" * 100_000, [])
@example(b"\x92\x02" + b"\x91" * 100_000, [])
@example(b"\x92\x01\xdd\xff\xff\xff\xff", [])
@example(b"\x92\x01\x81\xa1\xff\x01", [])
def test_random_bytes_raise_only_payload_damaged(head: bytes, buffers: list[bytes]) -> None:
    check_unpack(head, buffers)


@pytest.mark.parametrize("claim", [b"\xdd", b"\xdf", b"\xc6", b"\xdb", b"\x81\xa1x\x93\x02\xc4\x00\x94\xa1<\xa1d\xdd"])
def test_false_length_prefix_allocates_no_memory(claim: bytes) -> None:
    tracemalloc.start()
    try:
        with pytest.raises(PayloadDamaged):
            unpack(b"\x92\x01" + claim + b"\x7f\xff\xff\xff")
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < MIB


@given(st.sampled_from(SAMPLES), st.data())
def test_mutated_head_raises_only_payload_damaged(packed: Packed, data: st.DataObject) -> None:
    head, buffers = bytearray(packed.head), list(packed.buffers)
    for _ in range(data.draw(st.integers(1, 3))):
        head[data.draw(st.integers(0, len(head) - 1))] = data.draw(st.integers(0, 255))
    check_unpack(bytes(head), buffers)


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
def test_arbitrary_entries_raise_only_payload_damaged(entry: object) -> None:
    check_unpack(msgspec.msgpack.encode([FORMAT, {"x": entry}]))


@pytest.mark.parametrize("packed", SAMPLES)
def test_truncated_head_is_detected(packed: Packed) -> None:
    for end in range(len(packed.head)):
        with pytest.raises(PayloadDamaged):
            unpack(packed.head[:end], packed.buffers)
    with pytest.raises(PayloadDamaged):
        unpack(packed.head + b"\x00", packed.buffers)


@pytest.mark.parametrize("packed", SAMPLES[1:])
def test_mismatched_buffers_are_detected(packed: Packed) -> None:
    (buffer,) = packed.buffers
    with pytest.raises(PayloadDamaged, match="a buffer is missing"):
        unpack(packed.head)
    with pytest.raises(PayloadDamaged, match=rf"a buffer has {len(buffer) - 1} bytes instead of {len(buffer)}"):
        unpack(packed.head, [buffer[1:]])
    with pytest.raises(PayloadDamaged, match=rf"a buffer has {len(buffer) + 1} bytes instead of {len(buffer)}"):
        unpack(packed.head, [bytes(buffer) + b"x"])
    with pytest.raises(PayloadDamaged, match="it has 1 buffers too many"):
        unpack(packed.head, [buffer, b""])


def test_extra_buffer_for_inline_bytes_is_detected() -> None:
    with pytest.raises(PayloadDamaged, match="it has 1 buffers too many"):
        unpack(pack(b"x").head, [b"x"])


def test_invalid_utf8_is_detected() -> None:
    packed = pack({"text": "x" * OUT_OF_BAND})
    with pytest.raises(PayloadDamaged, match="a string is not valid UTF-8"):
        unpack(packed.head, [b"\xff" * OUT_OF_BAND])


@pytest.mark.parametrize("numpy", [False, True])
@pytest.mark.parametrize("shape", [[], [1], [3], [2, 2], [0], [-2], [-1, -2]])
def test_mismatched_shape_is_detected(shape: list[int], numpy: bool) -> None:
    head = msgspec.msgpack.encode(
        [FORMAT, {"x": [2, bytes(16), ["<" if sys.byteorder == "little" else ">", "d", shape, numpy]]}]
    )
    with pytest.raises(PayloadDamaged, match="array"):
        unpack(head)


@pytest.mark.parametrize("layout", [["<" * MIB, "d", [1]], ["<", "d" * MIB, [1]], ["<", "d", [1 << 60] * 10_000]])
def test_corruption_error_is_short(layout: list[Any]) -> None:
    with pytest.raises(PayloadDamaged) as caught:
        unpack(msgspec.msgpack.encode([FORMAT, {"x": [2, bytes(8), [*layout, False]]}]))
    assert len(str(caught.value)) < 200


def test_foreign_byte_order_is_refused() -> None:
    other = ">" if sys.byteorder == "little" else "<"
    head = msgspec.msgpack.encode([FORMAT, {"x": [2, bytes(8), [other, "d", [1], False]]}])
    with pytest.raises(PayloadDamaged, match=f"unsupported array element type '{other}d'"):
        unpack(head)


@pytest.mark.parametrize("rest", [[b"payload"], [{"new": "form"}, 1, 2, 3], []])
def test_newer_format_error_names_both_versions(rest: list[Any]) -> None:
    with pytest.raises(PayloadDamaged, match="it has format 3, but this version reads 2") as caught:
        unpack(msgspec.msgpack.encode([3, *rest]))
    assert caught.value.format == 3


@pytest.mark.parametrize("head", [b"", *map(msgspec.msgpack.encode, ([0, b"x"], [FORMAT, 1.5], "text", {"x": 1}))])
def test_corrupt_head_is_not_reported_as_a_newer_format(head: bytes) -> None:
    with pytest.raises(PayloadDamaged, match="was not written by a channel") as caught:
        unpack(head)
    assert caught.value.format is None
