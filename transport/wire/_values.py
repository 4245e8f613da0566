"""Serialize a value as one self-contained MessagePack document, for storage."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, final

from ._codec import build_codec, pack
from ._hooks import explain
from ._type_check import UnsupportedType, omitted_fields
from ._union_tags import UntaggedResolver


@final
class ValueCodec:
    """The codec of one type, with the checks of `Messages`. The constructor and all methods raise `ValueError`."""

    __slots__ = ("_codec", "_max_bytes", "omitted_fields")

    def __init__(self, annotation: object, max_bytes: int) -> None:
        try:
            self._codec = build_codec("value", annotation, UntaggedResolver(), has_body=False)
        except UnsupportedType as error:
            field = ".".join(error.path)
            raise ValueError(f"field {field!r}: {error.problem}" if field else error.problem) from None
        self._max_bytes = max_bytes
        self.omitted_fields = omitted_fields(annotation)
        """The fields that are not serialized, because they have `init=False`."""

    def encode(self, value: object) -> bytes:
        codec = self._codec
        try:
            codec.check(value)
            data = pack(value) if codec.packs else codec.write(value)[0]
        except Exception as error:
            raise ValueError(explain(error)) from error
        if len(data) > self._max_bytes:
            raise ValueError(f"its size of {len(data)} bytes exceeds the limit of {self._max_bytes} bytes")
        return data

    def decode(self, data: bytes) -> Any:
        codec = self._codec
        try:
            return codec.read(data, b"") if codec.unpack is None else codec.unpack(data)
        except Exception as error:
            with suppress(Exception):  # The writer may have declared a field as a union.
                return codec.read(codec.untag(data), b"")
            raise ValueError(explain(error)) from error
