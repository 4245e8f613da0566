"""The JSON Lines export format.

The first line is `{"tubes": 1, "jobs": N, "next": ID}`: the format version, the job count and the first unused ID. Each
further line is a job, with `id`, `tube`, `priority`, `delay` and `ttr` in seconds, `state`, `created` as a Unix
timestamp, the counters of `stats-job`, and `body` in base64. `due` is a Unix timestamp for a delayed job, and the
burial order for a buried job. `due` and the counters may be omitted when 0.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final, TypeAlias

import msgspec

from actors.tubes._errors import ImportRefused
from actors.tubes._jobs._saved_job import SavedJob, SavedState
from lifecycle._util._parse import without_bom
from transport.beanstalk import is_tube_name

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator
    from pathlib import Path

EXPORT_FORMAT: Final = 1
CHUNK_SIZE: Final = 1 << 20
"""Approximate bytes per write."""

UInt32: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=2**32 - 1)]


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
        piece += encode(
            _ExportedJob(
                job.id, job.tube.decode("ascii"), job.priority, job.delay, job.ttr, job.created, job.body, job.state,
                job.due, job.reserves, job.timeouts, job.releases, job.buries, job.kicks,
            )
        )  # fmt: skip
        piece += b"\n"
        if len(piece) >= CHUNK_SIZE:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)


def decode_export(file: Path, data: bytes) -> tuple[dict[int, SavedJob], int]:
    """Return the jobs by ID and the first unused ID. Raises `ImportRefused`, which names `file`."""
    first, _, rest = without_bom(data).partition(b"\n")
    try:
        head = msgspec.json.decode(first, type=_ExportHeader)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ImportRefused(file, f"line 1 is not a valid export header ({error})") from None
    if head.tubes > EXPORT_FORMAT:
        raise ImportRefused(file, f"the export has format {head.tubes}, but this version reads up to {EXPORT_FORMAT}")
    decode = msgspec.json.Decoder(_ExportedJob).decode
    jobs: dict[int, SavedJob] = {}
    for number, text in enumerate(rest.splitlines(), 2):
        if not text.strip():
            continue
        try:
            line = decode(text)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise ImportRefused(file, f"line {number} is not a valid job ({error})") from None
        tube = line.tube.encode("utf-8", "replace")
        if not is_tube_name(tube):
            raise ImportRefused(file, f"line {number} has invalid tube name {line.tube!r}")
        if line.id in jobs:
            raise ImportRefused(file, f"line {number} has duplicate job ID {line.id}")
        if line.id >= 2**64 - 1:
            raise ImportRefused(file, f"line {number} has out-of-range job ID {line.id}")
        jobs[line.id] = SavedJob(
            line.id, tube, line.priority, line.delay, line.ttr, line.body, line.created, line.state, line.due,
            line.reserves, line.timeouts, line.releases, line.buries, line.kicks,
        )  # fmt: skip
    if len(jobs) != head.jobs:
        raise ImportRefused(
            file,
            f"found {len(jobs)} jobs, but the header declares {head.jobs}; if the file is complete, correct line 1",
        )
    return jobs, max(head.next, max(jobs, default=0) + 1)
