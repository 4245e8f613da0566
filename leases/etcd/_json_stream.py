"""JSON objects one after another, as the gateway answers calls that have streams below: one a line."""

from __future__ import annotations

import json
import re

_DECODER = json.JSONDecoder()
_SEAM = re.compile(rb"}\s*{")  # not within one object, except in a text
_UNENDED = 64 << 10  # bytes up to which a line without its end is looked at


class NotObjects(ValueError):
    """What came is no sequence of JSON objects, or one of them is over the limit."""


class TooLong(NotObjects):
    """An object is over the limit."""


class JsonSplitter:
    """Cuts a stream of bytes into objects, wherever its pieces begin and end. At most `limit` bytes are kept."""

    def __init__(self, limit: int) -> None:
        self._limit: int = limit
        self._rest: bytearray = bytearray()

    def feed(self, data: bytes) -> list[bytes]:
        """The objects that are whole with these bytes. Raises NotObjects."""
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
            # Not every program that answers ends its lines.
            try:
                found += _objects(bytes(rest), whole=False)
            except NotObjects:
                pass  # it ends within an object
            else:
                rest.clear()
        if len(rest) > self._limit:
            raise TooLong(f"a JSON object exceeds {self._limit} bytes")
        return found


def objects_of(body: bytes) -> list[bytes]:
    """The objects of a whole body. Raises NotObjects."""
    found: list[bytes] = []
    for line in body.split(b"\n"):
        found += _objects(line)
    return found


def _objects(line: bytes, *, whole: bool = True) -> list[bytes]:
    """The objects in a line: nearly always one, and then the caller sees what is in it. If `whole` is false, it is not
    known whether the last one ends here."""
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
