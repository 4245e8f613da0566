"""Splitting of the gateway's streaming responses into JSON objects."""

import json
import re

_DECODER = json.JSONDecoder()
_OBJECT_BOUNDARY = re.compile(rb"}\s*{")  # Occurs only between objects or inside a string.
_MAX_UNTERMINATED = 64 << 10  # Maximum size of an unterminated line to try parsing.


class InvalidJsonStream(ValueError):
    """The input is not a valid sequence of JSON objects."""


class JsonObjectTooLarge(InvalidJsonStream):
    """A JSON object exceeds the size limit."""


class JsonSplitter:
    """An incremental splitter of JSON objects that buffers at most `limit` bytes."""

    def __init__(self, limit: int) -> None:
        self._limit: int = limit
        self._rest: bytearray = bytearray()

    def feed(self, data: bytes) -> list[bytes]:
        """Add data and return the objects that it completes. Raises `InvalidJsonStream`."""
        rest = self._rest
        looked_at = len(rest)
        rest += data
        end = rest.rfind(b"\n", looked_at) + 1
        found: list[bytes] = []
        if end:
            for line in bytes(rest[:end]).split(b"\n"):
                found += _split_line(line)
            del rest[:end]
        if rest[-4:].rstrip().endswith(b"}") and len(rest) <= _MAX_UNTERMINATED:
            # Some servers omit the trailing newline.
            try:
                found += _split_line(bytes(rest), whole=False)
            except InvalidJsonStream:
                pass  # The last object is incomplete.
            else:
                rest.clear()
        if len(rest) > self._limit:
            raise JsonObjectTooLarge(f"a JSON object exceeds {self._limit} bytes")
        return found


def split_objects(body: bytes) -> list[bytes]:
    """Split a complete body into objects. Raises `InvalidJsonStream`."""
    found: list[bytes] = []
    for line in body.split(b"\n"):
        found += _split_line(line)
    return found


def _split_line(line: bytes, *, whole: bool = True) -> list[bytes]:
    """Split a line into objects. The usual single object is not validated here, unless `whole` is false."""
    line = line.strip()
    if not line:
        return []
    if not (line.startswith(b"{") and line.endswith(b"}")):
        raise InvalidJsonStream("the response is not a JSON object")
    if whole and not _OBJECT_BOUNDARY.search(line):
        return [line]
    found: list[bytes] = []
    try:
        text = line.decode()
        while text:
            _, end = _DECODER.raw_decode(text)
            found.append(text[:end].encode())
            text = text[end:].lstrip()
    except ValueError, RecursionError:
        raise InvalidJsonStream("the response is not a JSON object") from None
    return found
