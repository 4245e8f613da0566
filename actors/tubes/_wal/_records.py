"""The binary format of log segments. Numbers are little-endian, and times are Unix timestamps.

A segment starts with a 128-byte header: magic, format version, slot, segment number, salt, topology fingerprint and
checksum. Records follow until an `END` record or zeros. Each record is:

    total size (u32) | kind (u8) | payload | xxh3_64 of the preceding bytes, seeded with the salt

The salt is random, so neither a job body nor leftover data from an older file can pass for a record.
"""

from struct import Struct
from typing import Final

import attrs
from xxhash import xxh3_64_intdigest

lazy from actors.tubes._job_store._job import Job
lazy from actors.tubes._job_store._saved_job import SavedState

from ._settings import LogLabel

LOG_FORMAT: Final = 1
"""The format of the files that this version writes, and the newest that it reads."""

# -- records

JOB: Final = 1
"""A full job record, written by a put or by compaction."""
CHANGE: Final = 2
"""The state, priority and counters of a job."""
DELETE: Final = 3
MARK: Final = 4
"""The start of a commit group: the segment's salt, and the offset that had been fsynced by then."""
FLOOR: Final = 5
"""The *floor*, which is the oldest segment that recovery needs, and the highest job ID so far."""
END: Final = 6
"""The last record of a sealed segment."""

# id · priority, delay, state, due, reserves, timeouts, releases, buries, kicks · ttr, created, length of the name
pack_job = Struct("<IBQIIBdIIIIIIdB").pack
pack_new = Struct("<IBQII29xIdB").pack
"""A faster `pack_job` for a ready job whose counters are all 0."""
pack_change = Struct("<IBQIIBdIIIII").pack
pack_delete = Struct("<IBQ").pack
pack_sum = Struct("<Q").pack

unpack_head = Struct("<IB").unpack_from
unpack_job = Struct("<QIIBdIIIIIIdB").unpack_from
unpack_change = Struct("<QIIBdIIIII").unpack_from
unpack_id = unpack_sum = Struct("<Q").unpack_from

_FLOOR = Struct("<IBQQ")
_MARK = Struct("<IBQI")
_END = Struct("<IB")

HEAD_SIZE: Final = 5
SUM_SIZE: Final = 8
JOB_BODY: Final = HEAD_SIZE + 58
"""The offset of the tube name in a job record. The body follows the name."""
JOB_SIZE: Final = JOB_BODY + SUM_SIZE
"""The size of a job's record without the name of the tube and the body."""
CHANGE_SIZE: Final = HEAD_SIZE + 45 + SUM_SIZE
DELETE_SIZE: Final = HEAD_SIZE + 8 + SUM_SIZE
MARK_SIZE: Final = _MARK.size + SUM_SIZE
FLOOR_SIZE: Final = _FLOOR.size + SUM_SIZE
END_SIZE: Final = _END.size + SUM_SIZE
SIZES: Final = {CHANGE: CHANGE_SIZE, DELETE: DELETE_SIZE, MARK: MARK_SIZE, FLOOR: FLOOR_SIZE, END: END_SIZE}
"""The sizes of the fixed-size record kinds."""

STATES: Final[tuple[SavedState, ...]] = ("ready", "delayed", "buried")
STATE_NUMBERS: Final = {"ready": 0, "offered": 0, "reserved": 0, "delayed": 1, "buried": 2}


def job_record(job: Job, seed: int, offset: float) -> bytes:
    """Encode a `JOB` record. `offset` is Unix time minus the owner's clock."""
    name, body = job.tube.name, job.body
    state = STATE_NUMBERS[job.state]
    due = job.due + offset if state == 1 else job.due if state == 2 else 0.0
    data = pack_job(
        JOB_SIZE + len(name) + len(body),
        JOB,
        job.id,
        job.priority,
        job.delay,
        state,
        due,
        job.reserves,
        job.timeouts,
        job.releases,
        job.buries,
        job.kicks,
        job.ttr,
        job.created + offset,
        len(name),
    )
    return _sealed(data + name + body, seed)


def mark_record(seed: int, synced: int) -> bytes:
    """Encode a `MARK` record, stating that the segment is fsynced up to offset `synced`."""
    return _sealed(_MARK.pack(MARK_SIZE, MARK, seed, synced), seed)


def floor_record(seed: int, floor: int, highest: int) -> bytes:
    """Encode a `FLOOR` record."""
    return _sealed(_FLOOR.pack(FLOOR_SIZE, FLOOR, floor, highest), seed)


def end_record(seed: int) -> bytes:
    """Encode an `END` record."""
    return _sealed(_END.pack(END_SIZE, END), seed)


def read_mark(data: bytes, at: int) -> int:
    """Return the fsynced offset from a `MARK` record."""
    return int(_MARK.unpack_from(data, at)[3])


def read_floor(data: bytes, at: int) -> tuple[int, int]:
    """Return the oldest needed segment and the highest job ID from a `FLOOR` record."""
    _, _, floor, highest = _FLOOR.unpack_from(data, at)
    return floor, highest


def _sealed(data: bytes, seed: int) -> bytes:
    return data + pack_sum(xxh3_64_intdigest(data, seed))


# -- the header

_MAGIC: Final = b"tubeslog"
_HEADER = Struct("<8sIIQQB64s23x")
HEADER_SIZE: Final = _HEADER.size + SUM_SIZE
SEGMENT_OVERHEAD: Final = HEADER_SIZE + FLOOR_SIZE + END_SIZE
"""The minimum bytes in a segment besides job records."""


@attrs.frozen
class LogHeader:
    """The header of a segment."""

    label: LogLabel
    number: int
    seed: int
    """The salt for the segment's checksums."""

    def pack(self) -> bytes:
        """Encode the header with its checksum."""
        label = self.label
        data = _HEADER.pack(
            _MAGIC, LOG_FORMAT, label.slot, self.number, self.seed, len(label.fingerprint), label.fingerprint
        )
        return _sealed(data, 0)


def read_header(data: bytes) -> LogHeader | int | None:
    """Decode a header. Return only the format version if it is too new, or None if the header is invalid."""
    if len(data) < HEADER_SIZE or xxh3_64_intdigest(data[: _HEADER.size], 0) != unpack_sum(data, _HEADER.size)[0]:
        return None
    magic, version, slot, number, seed, length, fingerprint = _HEADER.unpack_from(data)
    if magic != _MAGIC:
        return None
    return version if version > LOG_FORMAT else LogHeader(LogLabel(fingerprint[:length], slot), number, seed)
