"""PostgreSQL's binary format for the column types of the stores, and for arrays of them."""

from collections.abc import Callable, Collection
from struct import Struct
from typing import Any, Final

lazy from psycopg.pq.abc import PGresult

_BYTEA, _BIGINT, _TEXT, _DOUBLE = 17, 20, 25, 701  # type OIDs
_NULL: Final = b"\xff\xff\xff\xff"

_array_header: Final = Struct("!iiiii").pack  # dimensions, flags, element type, length, lower bound
_length: Final = Struct("!i").pack
_bigint_element: Final = Struct("!iq").pack
_double_element: Final = Struct("!id").pack
_unpack_double: Final = Struct("!d").unpack

boolean: Final = Struct("?").pack
bigint: Final = Struct("!q").pack
double: Final = Struct("!d").pack

_DECODERS: Final[dict[int, Callable[[bytes], object]]] = {
    _BIGINT: lambda data: int.from_bytes(data, signed=True),
    _TEXT: bytes.decode,
    _DOUBLE: lambda data: _unpack_double(data)[0],
}


def bytea_array(values: Collection[bytes | None]) -> bytes:
    return _array(_BYTEA, [_NULL if value is None else _length(len(value)) + value for value in values])


def text_array(values: Collection[str]) -> bytes:
    return _array(_TEXT, [_length(len(value)) + value for value in map(str.encode, values)])


def encoded_text_array(values: Collection[bytes | None]) -> bytes:
    return _array(_TEXT, [_NULL if value is None else _length(len(value)) + value for value in values])


def bigint_array(values: Collection[int]) -> bytes:
    return _array(_BIGINT, [_bigint_element(8, value) for value in values])


def double_array(values: Collection[float | None]) -> bytes:
    return _array(_DOUBLE, [_NULL if value is None else _double_element(8, value) for value in values])


def _array(element_type: int, elements: list[bytes]) -> bytes:
    return _array_header(1, 0, element_type, len(elements), 1) + b"".join(elements)


def decode_rows(result: PGresult) -> list[tuple[Any, ...]]:
    """Decode a result in binary format. Values of other types stay bytes."""
    get, rows = result.get_value, range(result.ntuples)
    columns: list[list[object]] = []
    for column in range(result.nfields if rows else 0):
        decode = _DECODERS.get(result.ftype(column), bytes)
        columns.append([None if (value := get(row, column)) is None else decode(value) for row in rows])
    return list(zip(*columns, strict=True))
