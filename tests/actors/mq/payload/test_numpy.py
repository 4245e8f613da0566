"""NumPy array payloads, read with and without NumPy."""

import math
import sys
from pathlib import Path
from typing import Any

import pytest

from actors.mq import PayloadRefused
from actors.mq._payload._codec import OUT_OF_BAND, Packed, pack, unpack

from .test_codec import Tensor, exactly

numpy: Any = pytest.importorskip("numpy", reason="numpy comes with the extra `test`")

LETTERS = "?bBhHiIlLqQefdFD"


def opened(packed: Packed) -> Any:
    back: Any = unpack(packed.head, packed.buffers).payload
    return back["x"]


def sent(value: Any) -> Any:
    return opened(pack({"x": value}))


def same(one: Any, other: Any) -> bool:
    return (
        type(one) is type(other) is numpy.ndarray
        and (one.dtype, one.shape) == (other.dtype, other.shape)
        and one.tobytes() == other.tobytes()
    )


@pytest.mark.parametrize("shape", [(), (0,), (7,), (2, 3), (1, 0, 6), (4, OUT_OF_BAND)])
@pytest.mark.parametrize("letter", LETTERS)
def test_array_round_trips(letter: str, shape: tuple[int, ...]) -> None:
    source = (numpy.arange(math.prod(shape)) % 100).astype(letter).reshape(shape)
    back = sent(source)
    assert same(back, source)
    assert not back.flags.writeable


def test_large_arrays_share_their_memory() -> None:
    source = numpy.zeros((64, 1024))
    assert numpy.shares_memory(sent(source), source)


@pytest.mark.parametrize(
    ("letter", "shown", "added"), [("d", "d", ()), ("e", "H", ()), ("F", "f", (2,)), ("D", "d", (2,))]
)
def test_reader_without_numpy_gets_memoryviews(
    letter: str, shown: str, added: tuple[int, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    source = numpy.arange(6).astype(letter).reshape(2, 3)
    packed, empty = pack({"x": source}), pack({"x": source[:0]})
    monkeypatch.delitem(sys.modules, "numpy")
    assert exactly(opened(packed)) == exactly(memoryview(source.tobytes()).cast(shown, (2, 3, *added)))  # type: ignore[call-overload]
    assert (opened(empty).format, opened(empty).shape) == (shown, (0,))


def test_memmap_arrives_as_ndarray(tmp_path: Path) -> None:
    source = numpy.memmap(tmp_path / "frames", "i4", "w+", shape=(3, 4))
    source[:] = 7
    assert same(sent(source), numpy.full((3, 4), 7, "i4"))


def test_memoryview_stays_a_memoryview_with_numpy_imported() -> None:
    assert type(sent(memoryview(b"1234"))) is memoryview


def test_tensor_arrives_as_ndarray() -> None:
    source = numpy.arange(4.0)
    assert same(sent(Tensor(source)), source)


@pytest.mark.parametrize(
    ("value", "says"),
    [
        (numpy.zeros(2, "M8[s]"), r"dtype datetime64\[s\] is not supported; use astype"),
        (numpy.zeros(2, ">f8" if sys.byteorder == "little" else "<f8"), "dtype .f8"),
        (numpy.zeros(2, object), "dtype object"),
        (numpy.zeros(2, "g"), "dtype "),
        (numpy.zeros(2, "U3"), "dtype "),
        (numpy.zeros(2, [("a", "i4"), ("b", "f8")]), "dtype "),
        (numpy.zeros((3, 4)).T, r"not C-contiguous; use numpy.ascontiguousarray\(...\)"),
        (numpy.ma.masked_array([1, 2], [True, False]), "NumPy type MaskedArray is not supported"),
        (numpy.float64(1), r"NumPy type float64 is not supported; use item\(\)"),
        (
            memoryview(numpy.zeros(2, "D")),
            "buffer format 'Zd' is not supported; use a numeric buffer or a NumPy array",
        ),
        (Tensor(TypeError("it is on another device")), r"NumPy cannot read this Tensor \(it is on another device\)"),
        (Tensor(numpy.zeros(2, "M8[s]")), "dtype datetime64"),
    ],
)
def test_unsupported_array_is_refused(value: Any, says: str) -> None:
    with pytest.raises(PayloadRefused, match=f"Cannot serialize 'x' in the payload: .*{says}"):
        pack({"x": value})


def test_third_party_dtype_with_a_builtin_code_is_refused() -> None:
    kinds = pytest.importorskip("ml_dtypes", reason="ml_dtypes is not needed by anything else")
    for kind in (kinds.bfloat16, kinds.float8_e4m3b11fnuz, kinds.int1):
        with pytest.raises(PayloadRefused, match=r"dtype .* is not supported"):
            pack({"x": numpy.zeros(4, kind)})
