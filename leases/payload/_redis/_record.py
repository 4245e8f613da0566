"""The layout of a value in its lease's Redis hash.

`+name` describes the value, `=name` holds small content, and `.nonce:number` holds the chunks of large content. The
nonce changes on every write, so a reader cannot mix chunks of two versions. Chunking bounds reply sizes and memory use.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from io import BytesIO
from itertools import accumulate, pairwise
from secrets import token_hex

import attrs

from leases._store._payload_frame import FORMAT, UnreadablePayload, check_format, read_sizes
from leases._store._payload_validation import contiguous
lazy from leases.payload._store import Parts

MAX_INLINE = 2 * 1024**2
"""Maximum bytes of content that are read together with the descriptor."""

CHUNK_SIZE = 4 * 1024**2
"""The chunk size for larger values, in bytes."""

_CHUNK_INFO = re.compile(rb"(?P<mark>[0-9a-f]{16}) (?P<pieces>[0-9]{1,3})")


@attrs.frozen
class ValueDescriptor:
    """A value's descriptor: its nonce, number of chunks (0 if inline) and part sizes."""

    mark: str
    pieces: int
    sizes: tuple[int, ...]

    @classmethod
    def of(cls, parts: Parts, mark: str) -> ValueDescriptor:
        """Create the descriptor for contiguous `parts`."""
        sizes = tuple(map(len, parts))
        total = sum(sizes)
        return cls(mark, 0 if total <= MAX_INLINE else -(-total // CHUNK_SIZE), sizes)

    @property
    def size(self) -> int:
        """The total size in bytes."""
        return sum(self.sizes)

    def written(self) -> bytes:
        """Serialize to the stored format."""
        return b"%d %s %d %s" % (FORMAT, self.mark.encode(), self.pieces, ",".join(map(str, self.sizes)).encode())

    @classmethod
    def read(cls, written: bytes) -> ValueDescriptor:
        """Parse a stored descriptor. Raises `UnreadablePayload`."""
        version, _, rest = written.partition(b" ")
        check_format(version)
        place, _, sizes = rest.rpartition(b" ")
        found = _CHUNK_INFO.fullmatch(place)
        if found is None:
            raise UnreadablePayload("its chunk descriptor is invalid")
        return cls(found["mark"].decode(), int(found["pieces"]), read_sizes(sizes))

    def fields(self, name: bytes) -> list[bytes]:
        """Return the names of the content fields, in order."""
        if not self.pieces:
            return [b"=" + name]
        return [f".{self.mark}:{number}".encode() for number in range(1, self.pieces + 1)]


@attrs.frozen
class EncodedValue:
    """A value prepared for writing. Mutable buffers are copied, but `bytes` are not."""

    name: bytes
    record: ValueDescriptor
    content: Sequence[Parts]
    """The content of each field of `record`."""

    @classmethod
    def of(cls, name: bytes, parts: Parts) -> EncodedValue:
        """Prepare a value with a new nonce."""
        parts = tuple([part if type(part) is bytes else freeze(part) for part in parts])
        record = ValueDescriptor.of(parts, token_hex(8))
        return cls(name, record, list(split_chunks(parts)) if record.pieces else [parts])

    def fields(self) -> Iterator[tuple[bytes, Parts]]:
        """Yield every hash field with its content."""
        yield b"+" + self.name, (self.record.written(),)
        yield from zip(self.record.fields(self.name), self.content, strict=True)

    def script_arguments(self) -> Iterator[bytes | int | Parts]:
        """Yield this value's arguments for the `PUT` script."""
        fields = self.record.fields(self.name)
        yield from (self.name, self.record.written(), len(fields))
        for field, piece in zip(fields, self.content, strict=True):
            yield field
            yield piece


def freeze(part: bytes | memoryview) -> bytes | memoryview:
    """Return a contiguous, immutable buffer, copying only if necessary."""
    part = contiguous(part)
    return part if isinstance(part, bytes) or type(part.obj) is bytes else bytes(part)


def split_chunks(parts: Parts) -> Iterator[Parts]:
    """Split the content into chunks of one or more buffers, without copying."""
    if sum(map(len, parts)) <= CHUNK_SIZE:
        yield parts
        return
    gathered: list[bytes | memoryview] = []
    room = CHUNK_SIZE
    for part in parts:
        rest = memoryview(part)
        while len(rest) >= room:
            yield (*gathered, rest[:room])
            rest, room = rest[room:], CHUNK_SIZE
            gathered.clear()
        gathered.append(rest)
        room -= len(rest)
    if any(gathered):
        yield tuple(gathered)


def restore_parts(record: ValueDescriptor, content: bytes) -> Parts:
    """Split inline content into its parts. Raises `UnreadablePayload` if its size is wrong."""
    if len(content) != record.size:
        raise UnreadablePayload(f"it has {len(content)} bytes instead of {record.size}")
    return tuple([content[start:end] for start, end in pairwise(accumulate(record.sizes, initial=0))])


class PartAssembler:
    """Rebuilds the parts of a large value piece by piece, so that the value is never in memory twice."""

    def __init__(self, sizes: Sequence[int]) -> None:
        self.received = 0
        self._sizes = sizes
        self._buffer = BytesIO()
        self.parts: list[bytes] = []

    def feed(self, piece: bytes) -> None:
        """Add the next piece. Bytes beyond the last part are counted in `received` and dropped."""
        self.received += len(piece)
        rest = memoryview(piece)
        while len(self.parts) < len(self._sizes):
            size = self._sizes[len(self.parts)]
            rest = rest[self._buffer.write(rest[: size - self._buffer.tell()]) :]
            if self._buffer.tell() < size:
                return
            self.parts.append(self._buffer.getvalue())  # Takes over the buffer without copying it.
            self._buffer = BytesIO()
