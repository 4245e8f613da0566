"""Encoded beanstalk replies. Those that contain `%` are format templates."""

from collections.abc import Iterable
from typing import Final

INSERTED: Final = b"INSERTED %d\r\n"
RESERVED: Final = b"RESERVED %d %d\r\n%b\r\n"
"""Takes the job ID, the body size and the body."""
FOUND: Final = b"FOUND %d %d\r\n%b\r\n"
USING: Final = b"USING %b\r\n"
WATCHING: Final = b"WATCHING %d\r\n"
KICKED_SOME: Final = b"KICKED %d\r\n"
OK: Final = b"OK %d\r\n%b\r\n"

DELETED: Final = b"DELETED\r\n"
RELEASED: Final = b"RELEASED\r\n"
BURIED: Final = b"BURIED\r\n"
TOUCHED: Final = b"TOUCHED\r\n"
KICKED: Final = b"KICKED\r\n"
PAUSED: Final = b"PAUSED\r\n"
NOT_FOUND: Final = b"NOT_FOUND\r\n"
NOT_IGNORED: Final = b"NOT_IGNORED\r\n"
TIMED_OUT: Final = b"TIMED_OUT\r\n"
DEADLINE_SOON: Final = b"DEADLINE_SOON\r\n"

EXPECTED_CRLF: Final = b"EXPECTED_CRLF\r\n"
DRAINING: Final = b"DRAINING\r\n"
OUT_OF_MEMORY: Final = b"OUT_OF_MEMORY\r\n"


def listing(names: Iterable[bytes]) -> bytes:
    """Encode tube names as a YAML list reply."""
    return _document(b"".join(b"- %b\n" % name for name in names))


def stats(pairs: Iterable[tuple[str, object]]) -> bytes:
    """Encode statistics as a YAML mapping reply. `bytes` values are quoted, and booleans are lowercase."""
    return _document("".join(f"{name}: {_format_value(value)}\n" for name, value in pairs).encode())


def _format_value(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, bytes):
        return f'"{value.decode("ascii", "replace")}"'
    return str(value)


def _document(lines: bytes) -> bytes:
    body = b"---\n" + lines
    return OK % (len(body), body)
