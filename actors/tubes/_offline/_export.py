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
from transport.beanstalk import is_tube_name

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator
    from pathlib import Path

EXPORT_FORMAT: Final = 1
PIECE: Final = 1 << 20
"""Approximate bytes per write."""

Whole: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=2**32 - 1)]


class _Head(msgspec.Struct):
    tubes: Annotated[int, msgspec.Meta(ge=1)]
    jobs: Annotated[int, msgspec.Meta(ge=0)]
    next: Annotated[int, msgspec.Meta(ge=1)]


class _Line(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    id: Annotated[int, msgspec.Meta(ge=1)]
    tube: str
    priority: Whole
    delay: Whole
    ttr: Annotated[int, msgspec.Meta(ge=1, le=2**32 - 1)]
    created: float
    body: bytes
    state: SavedState = "ready"
    due: float = 0.0
    reserves: Whole = 0
    timeouts: Whole = 0
    releases: Whole = 0
    buries: Whole = 0
    kicks: Whole = 0


def encode_export(jobs: Collection[SavedJob], following: int) -> Iterator[bytes]:
    """Yield the export file in chunks. Jobs must have Unix timestamps; `following` is the first unused ID."""
    encode = msgspec.json.Encoder().encode
    piece = bytearray(encode(_Head(EXPORT_FORMAT, len(jobs), following)) + b"\n")
    for job in jobs:
        piece += encode(
            _Line(
                job.id, job.tube.decode("ascii"), job.priority, job.delay, job.ttr, job.created, job.body, job.state,
                job.due, job.reserves, job.timeouts, job.releases, job.buries, job.kicks,
            )
        )  # fmt: skip
        piece += b"\n"
        if len(piece) >= PIECE:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)


def decode_export(file: Path, data: bytes) -> tuple[dict[int, SavedJob], int]:
    """Return the jobs by ID and the first unused ID. Raises `ImportRefused`, which names `file`."""
    first, _, rest = data.partition(b"\n")
    try:
        head = msgspec.json.decode(first, type=_Head)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ImportRefused(file, f"its first line is not that of an export ({error})") from None
    if head.tubes > EXPORT_FORMAT:
        raise ImportRefused(file, f"it has format {head.tubes}, and this version reads up to {EXPORT_FORMAT}")
    decode = msgspec.json.Decoder(_Line).decode
    jobs: dict[int, SavedJob] = {}
    for number, text in enumerate(rest.splitlines(), 2):
        if not text.strip():
            continue
        try:
            line = decode(text)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise ImportRefused(file, f"line {number} is no job ({error})") from None
        tube = line.tube.encode("utf-8", "replace")
        if not is_tube_name(tube):
            raise ImportRefused(file, f"line {number} has {line.tube!r}, which is no name of a tube")
        if line.id in jobs:
            raise ImportRefused(file, f"line {number} has the id {line.id}, which another job has too")
        if line.id >= 2**64 - 1:
            raise ImportRefused(file, f"line {number} has the id {line.id}, after which there is no other")
        jobs[line.id] = SavedJob(
            line.id, tube, line.priority, line.delay, line.ttr, line.body, line.created, line.state, line.due,
            line.reserves, line.timeouts, line.releases, line.buries, line.kicks,
        )  # fmt: skip
    if len(jobs) != head.jobs:
        raise ImportRefused(
            file,
            f"it has {len(jobs)} jobs, and says {head.jobs}: it is not whole; if that is right, correct its first line",
        )
    return jobs, max(head.next, max(jobs, default=0) + 1)
