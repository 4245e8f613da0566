"""Framing of multipart values: a header line with the part sizes, then the concatenated parts."""

import re
from collections.abc import Sequence
from itertools import accumulate

lazy from leases.payload import Parts

FORMAT = 1
"""The format version of stored payloads."""

_SIZES = re.compile(rb"(?:[0-9]{1,15}(?:,[0-9]{1,15})*)?")


class UnreadablePayload(ValueError):
    """A stored payload cannot be parsed. `newer` is its format version, if that is the reason."""

    def __init__(self, problem: str, newer: int = 0) -> None:
        super().__init__(problem)
        self.newer = newer


def read_sizes(written: bytes) -> tuple[int, ...]:
    """Parse comma-separated sizes. Raises `UnreadablePayload`."""
    if not _SIZES.fullmatch(written):
        raise UnreadablePayload("its list of part sizes is invalid")
    return tuple(map(int, written.split(b","))) if written else ()


def encode_frame(parts: Sequence[bytes | memoryview]) -> bytes:
    """Join contiguous byte buffers into one frame."""
    head = f"{FORMAT} {','.join([str(len(part)) for part in parts])}\n"
    return b"".join([head.encode(), *parts])


def decode_frame(value: bytes) -> Parts:
    """Split a frame into its parts, copying each once. Raises `UnreadablePayload`."""
    end = value.find(b"\n")
    version, _, written = value[: max(end, 0)].partition(b" ")
    check_format(version)
    sizes = read_sizes(written)
    rest = memoryview(value)[end + 1 :]
    if len(rest) != sum(sizes):
        raise UnreadablePayload(f"it has {len(rest)} bytes instead of {sum(sizes)}")
    return tuple([bytes(rest[stop - size : stop]) for size, stop in zip(sizes, accumulate(sizes), strict=True)])


def check_format(version: bytes) -> None:
    """Raise `UnreadablePayload` unless `version` is the supported format."""
    if not version.isdigit() or len(version) > 9:
        raise UnreadablePayload("it was not written by a payload store")
    if int(version) != FORMAT:
        raise UnreadablePayload("its format is not supported", int(version))
