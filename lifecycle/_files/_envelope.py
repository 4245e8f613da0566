"""The envelope format: a header line followed by the unmodified content.

    tenure <format> <generation> <length> <checksum>
    <content>

The 128-bit XXH3 checksum detects corruption, not tampering.
"""

import re
from pathlib import Path
from typing import Final, NamedTuple

lazy import xxhash

from lifecycle._errors import FormatTooNew

from ._errors import NO_CONTENT, NO_HEADER, EnvelopeCorrupt, EnvelopeMissing, EnvelopeUnreadable
lazy from ._layer import FileData, FileLayer

ENVELOPE_FORMAT: Final = 1
"""The format version that `seal_envelope` writes, and the newest that `read_envelope` accepts."""

# "tenure ", then at most 20 digits each for format, generation and length, 32 for the checksum, and the separators.
_MAX_HEADER_BYTES: Final = 104
_MAGIC: Final = re.compile(rb"tenure ([1-9][0-9]{0,19}) ")
_HEAD: Final = re.compile(rb"tenure 1 (0|[1-9][0-9]{0,19}) (0|[1-9][0-9]{0,19}) ([0-9a-f]{32})\n")
_GENERATION_LIMIT: Final = 2**64


class Envelope(NamedTuple):
    """The verified generation and content of a file."""

    generation: int
    data: bytes


class _Header(NamedTuple):
    size: int
    """The bytes of the header line."""
    generation: int
    length: int
    """The bytes of the content."""
    checksum: bytes


def seal_envelope(generation: int, data: FileData) -> bytes:
    """Return `data` with a checksummed header. Raises `ValueError` unless `generation` is from 0 to 2**64 - 1."""
    if not 0 <= generation < _GENERATION_LIMIT:
        raise ValueError(f"generation must be from 0 to 2**64 - 1 (got {generation!r})")
    numbers = b"%d %d" % (generation, memoryview(data).nbytes)
    head = b"tenure %d %b %b\n" % (ENVELOPE_FORMAT, numbers, _digest(numbers, data))
    return b"".join((head, data))


def read_envelope(layer: FileLayer, target: Path, *, settle: bool = False) -> Envelope:
    """Read and verify the file `target`, following symbolic links.

    Data left by a crashed or failed writer may not be durable yet. With `settle`, the file and its directory are
    fsynced first, so the result survives power loss. Use it at startup and after a write with an unknown outcome.

    Blocks, and reads the whole file into memory if its header is valid and matches its size. Raises `EnvelopeMissing`,
    `EnvelopeCorrupt`, `EnvelopeUnreadable` or `FormatTooNew`.
    """
    try:
        return _read(layer, target, settle)
    except FileNotFoundError as error:
        raise EnvelopeMissing(target) from error
    except OSError as error:
        raise EnvelopeUnreadable(target) from error


def open_envelope(target: Path, sealed: bytes) -> Envelope:
    """Parse and verify an envelope in memory. `target` is used only in error messages."""
    header = _parse_header(target, sealed, len(sealed))
    return _verify(target, header, sealed[header.size :])


def _read(layer: FileLayer, target: Path, settle: bool) -> Envelope:
    place = layer.resolve(target)
    with layer.open(place) as file:
        if settle:
            file.sync()
            layer.sync_directory(place.parent)
        # The header comes first, because a file that is not an envelope may be larger than the memory.
        header = _parse_header(target, file.read(_MAX_HEADER_BYTES, 0), file.status().size)
        return _verify(target, header, file.read(header.length, header.size))


def _parse_header(target: Path, start: bytes, file_size: int) -> _Header:
    """Parse the first bytes of a file, and check that the content has the stated length."""
    magic = _MAGIC.match(start)
    if magic is None:
        raise EnvelopeCorrupt(target, NO_HEADER if start else NO_CONTENT)
    found = int(magic[1])
    if found > ENVELOPE_FORMAT:
        raise FormatTooNew(f"file {str(target)!r}", found, ENVELOPE_FORMAT)
    head = _HEAD.match(start, 0, _MAX_HEADER_BYTES)
    if head is None:
        raise EnvelopeCorrupt(target, "the header is malformed")
    header = _Header(size=head.end(), generation=int(head[1]), length=int(head[2]), checksum=head[3])
    if (length := file_size - header.size) != header.length:
        raise EnvelopeCorrupt(target, f"expected {header.length} bytes of content, found {length}")
    return header


def _verify(target: Path, header: _Header, data: bytes) -> Envelope:
    if _digest(b"%d %d" % (header.generation, header.length), data) != header.checksum:
        raise EnvelopeCorrupt(target, "checksum mismatch")
    return Envelope(header.generation, data)


def _digest(numbers: bytes, data: FileData) -> bytes:
    digest = xxhash.xxh3_128(numbers + b"\n")
    digest.update(data)
    return digest.hexdigest().encode()
