"""Splitting of the gateway's streaming responses into JSON objects."""

from __future__ import annotations

import json
import re

_DECODER = json.JSONDecoder()
_SEAM = re.compile(rb"}\s*{")  # Occurs only between objects or inside a string.
_UNENDED = 64 << 10  # Maximum size of an unterminated line to try parsing.


class NotObjects(ValueError):
    """The input is not a valid sequence of JSON objects."""


class TooLong(NotObjects):
    """A JSON object exceeds the size limit."""


class JsonSplitter:
    """An incremental splitter of JSON objects that buffers at most `limit` bytes."""

    def __init__(self, limit: int) -> None:
        self._limit: int = limit
        self._rest: bytearray = bytearray()

    def feed(self, data: bytes) -> list[bytes]:
        """Add data and return the objects that it completes. Raises `NotObjects`."""
        rest = self._rest
        looked_at = len(rest)
        rest += data
        end = rest.rfind(b"\n", looked_at) + 1
        found: list[bytes] = []
        if end:
            for line in bytes(rest[:end]).split(b"\n"):
                found += _objects(line)
            del rest[:end]
        if rest[-4:].rstrip().endswith(b"}") and len(rest) <= _UNENDED:
            # Some servers omit the trailing newline.
            try:
                found += _objects(bytes(rest), whole=False)
            except NotObjects:
                pass  # The last object is incomplete.
            else:
                rest.clear()
        if len(rest) > self._limit:
            raise TooLong(f"a JSON object exceeds {self._limit} bytes")
        return found


def objects_of(body: bytes) -> list[bytes]:
    """Split a complete body into objects. Raises `NotObjects`."""
    found: list[bytes] = []
    for line in body.split(b"\n"):
        found += _objects(line)
    return found


def _objects(line: bytes, *, whole: bool = True) -> list[bytes]:
    """Split a line into objects. The usual single object is not validated here, unless `whole` is false."""
    line = line.strip()
    if not line:
        return []
    if not (line.startswith(b"{") and line.endswith(b"}")):
        raise NotObjects("the response is not a JSON object")
    if whole and not _SEAM.search(line):
        return [line]
    found: list[bytes] = []
    try:
        text = line.decode()
        while text:
            _, end = _DECODER.raw_decode(text)
            found.append(text[:end].encode())
            text = text[end:].lstrip()
    except (ValueError, RecursionError):
        raise NotObjects("the response is not a JSON object") from None
    return found
