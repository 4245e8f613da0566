"""The JSON Lines export format.

The first line is `{"tubes": 1, "jobs": N, "next": ID}`: the format version, the job count and the first unused ID. Each
further line is a job, with `id`, `tube`, `priority`, `delay` and `ttr` in seconds, `state`, `created` as a Unix
timestamp, the counters of `stats-job`, and `body` in base64. `due` is a Unix timestamp for a delayed job, and the
burial order for a buried job. `due` and the counters may be omitted when 0.
"""

from collections.abc import Collection, Iterator
from contextlib import closing
from io import BufferedReader
from typing import Annotated, Final
lazy from pathlib import Path

import msgspec

from actors.tubes._errors import import_refused
from actors.tubes._job_store._saved_job import SavedJob, SavedState
from lifecycle._util._json_lines import HEADER_BYTES, LineReader, LineRefused
from lifecycle._util._struct import asdict
from lifecycle._util._text import printable
from transport._beanstalk import is_tube_name

EXPORT_FORMAT: Final = 1
CHUNK_SIZE: Final = 1 << 20
"""Approximate bytes per write."""

UInt32 = Annotated[int, msgspec.Meta(ge=0, le=2**32 - 1)]


class _ExportHeader(msgspec.Struct):
    tubes: Annotated[int, msgspec.Meta(ge=1)]
    jobs: Annotated[int, msgspec.Meta(ge=0)]
    next: Annotated[int, msgspec.Meta(ge=1)]


class _ExportedJob(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    id: Annotated[int, msgspec.Meta(ge=1)]
    tube: str
    priority: UInt32
    delay: UInt32
    ttr: Annotated[int, msgspec.Meta(ge=1, le=2**32 - 1)]
    created: float
    body: bytes
    state: SavedState = "ready"
    due: float = 0.0
    reserves: UInt32 = 0
    timeouts: UInt32 = 0
    releases: UInt32 = 0
    buries: UInt32 = 0
    kicks: UInt32 = 0


def encode_export(jobs: Collection[SavedJob], next_id: int) -> Iterator[bytes]:
    """Yield the export file in chunks. Jobs must have Unix timestamps; `next_id` is the first unused ID."""
    encode = msgspec.json.Encoder().encode
    piece = bytearray(encode(_ExportHeader(EXPORT_FORMAT, len(jobs), next_id)) + b"\n")
    for job in jobs:
        fields = asdict(job)
        fields["tube"] = job.tube.decode("ascii")
        del fields["file"]  # an import writes new segments
        piece += encode(_ExportedJob(**fields))
        piece += b"\n"
        if len(piece) >= CHUNK_SIZE:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)


def decode_export(file: Path, data: BufferedReader) -> tuple[dict[int, SavedJob], int]:
    """Return the jobs by ID and the first unused ID. Raises `TubesError`, which names `file`, or `OSError`."""
    with closing(LineReader(data)) as lines:
        try:
            return _decode_jobs(file, lines, _decode_header(file, lines))
        except LineRefused as error:
            raise import_refused(file, f"{error}; expected an uncompressed export in JSON Lines") from None
        except MemoryError:
            raise import_refused(file, f"out of memory at line {lines.number}; all jobs must fit in memory") from None


def _decode_header(file: Path, lines: LineReader) -> _ExportHeader:
    text = lines.read(HEADER_BYTES)
    try:
        head = msgspec.json.decode(text, type=_ExportHeader)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        if text.startswith(b'{"entities"'):
            raise import_refused(file, "it is an export of entities; use `tenure entities import`") from None
        problem = f"line {lines.number or 1} is not a valid export header ({printable(str(error), 200)})"
        raise import_refused(file, f"{problem}; expected uncompressed JSON Lines") from None
    if head.tubes > EXPORT_FORMAT:
        raise import_refused(file, f"the export has format {head.tubes}, but this version reads up to {EXPORT_FORMAT}")
    return head


def _decode_jobs(file: Path, lines: LineReader, head: _ExportHeader) -> tuple[dict[int, SavedJob], int]:
    decode = msgspec.json.Decoder(_ExportedJob).decode
    jobs: dict[int, SavedJob] = {}
    while text := lines.read(HEADER_BYTES, base64_field=b'"body"'):  # A job's size has no fixed limit.
        number = lines.number
        try:
            line = decode(text)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise import_refused(file, f"line {number} is not a valid job ({printable(str(error), 200)})") from None
        tube = line.tube.encode("utf-8", "replace")
        if not is_tube_name(tube):
            raise import_refused(file, f"line {number} has invalid tube name {line.tube[:250]!r}")
        if line.id in jobs:
            raise import_refused(file, f"line {number} has duplicate job ID {line.id}")
        if line.id >= 2**64 - 1:
            raise import_refused(file, f"line {number} has out-of-range job ID {line.id}")
        fields = asdict(line)
        fields["tube"] = tube
        jobs[line.id] = SavedJob(**fields)
    if len(jobs) != head.jobs:
        raise import_refused(
            file,
            f"found {len(jobs)} jobs, but the header declares {head.jobs}; if the file is complete, correct line 1",
        )
    return jobs, max(head.next, max(jobs, default=0) + 1)
