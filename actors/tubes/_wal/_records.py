"""What stands in the files of a log, byte by byte. All numbers are little-endian.

A file begins with a header of 128 bytes: magic, format, slot, number of the file, salt, fingerprint, checksum. Records
follow, one after another, until the *end* record, or until zeros. A record is

    size u32, of all of it · kind u8 · what belongs to the kind · xxh3_64 of all before, seeded with the file's salt

The salt is random, so that nothing that a client puts into a job, and nothing that an older file left on the disk, can
be taken for a record. Times are seconds since 1970.
"""

from __future__ import annotations

from struct import Struct
from typing import TYPE_CHECKING, Final

import attrs
from xxhash import xxh3_64_intdigest

from ._settings import LogLabel

if TYPE_CHECKING:
    from actors.tubes._jobs._job import Job
    from actors.tubes._jobs._saved_job import SavedState

LOG_FORMAT: Final = 1
"""The format of the files that this version writes, and the newest that it reads."""

# ---------------------------------------------------------------- records

JOB: Final = 1
"""A job with all that belongs to it: a new one, or one that is moved out of an old file."""
CHANGE: Final = 2
"""The state, priority and counters of a job."""
DELETE: Final = 3
MARK: Final = 4
"""Stands before a group of records: the file's salt, and up to where the file was on the disk by then."""
FLOOR: Final = 5
"""The first file that is still needed, and the highest id so far."""
END: Final = 6
"""The log goes on in the next file."""

# id · priority, delay, state, due, reserves, timeouts, releases, buries, kicks · ttr, created, length of the name
pack_job = Struct("<IBQIIBdIIIIIIdB").pack
pack_new = Struct("<IBQII29xIdB").pack
"""The same for a job that is ready, and to which nothing has happened."""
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
"""Where the name of the tube begins in a job's record; its body follows."""
JOB_SIZE: Final = JOB_BODY + SUM_SIZE
"""The size of a job's record without the name of the tube and the body."""
CHANGE_SIZE: Final = HEAD_SIZE + 45 + SUM_SIZE
DELETE_SIZE: Final = HEAD_SIZE + 8 + SUM_SIZE
MARK_SIZE: Final = _MARK.size + SUM_SIZE
FLOOR_SIZE: Final = _FLOOR.size + SUM_SIZE
END_SIZE: Final = _END.size + SUM_SIZE
SIZES: Final = {CHANGE: CHANGE_SIZE, DELETE: DELETE_SIZE, MARK: MARK_SIZE, FLOOR: FLOOR_SIZE, END: END_SIZE}
"""Of the kinds whose records are all alike."""

STATES: Final[tuple[SavedState, ...]] = ("ready", "delayed", "buried")
STATE_NUMBERS: Final = {"ready": 0, "offered": 0, "reserved": 0, "delayed": 1, "buried": 2}


def job_record(job: Job, seed: int, offset: float) -> bytes:
    """A job as it is now. `offset` is what wall time is ahead of the owner's clock."""
    name, body = job.tube.name, job.body
    state = STATE_NUMBERS[job.state]
    due = job.due + offset if state == 1 else job.due if state == 2 else 0.0
    data = pack_job(
        JOB_SIZE + len(name) + len(body), JOB, job.id, job.priority, job.delay, state, due,
        job.reserves, job.timeouts, job.releases, job.buries, job.kicks, job.ttr, job.created + offset, len(name),
    )  # fmt: skip
    return _sealed(data + name + body, seed)


def mark_record(seed: int, synced: int) -> bytes:
    """Says that the file is on the disk up to `synced`."""
    return _sealed(_MARK.pack(MARK_SIZE, MARK, seed, synced), seed)


def floor_record(seed: int, floor: int, highest: int) -> bytes:
    """Says which is the first file that is needed, and the highest id."""
    return _sealed(_FLOOR.pack(FLOOR_SIZE, FLOOR, floor, highest), seed)


def end_record(seed: int) -> bytes:
    """Closes a file."""
    return _sealed(_END.pack(END_SIZE, END), seed)


def read_mark(data: bytes, at: int) -> int:
    """Up to where the file was on the disk."""
    return int(_MARK.unpack_from(data, at)[3])


def read_floor(data: bytes, at: int) -> tuple[int, int]:
    """The first file that is needed, and the highest id."""
    _, _, floor, highest = _FLOOR.unpack_from(data, at)
    return floor, highest


def _sealed(data: bytes, seed: int) -> bytes:
    return data + pack_sum(xxh3_64_intdigest(data, seed))


# ---------------------------------------------------------------- the header

_MAGIC: Final = b"tubeslog"
_HEADER = Struct("<8sIIQQB64s23x")
HEADER_SIZE: Final = _HEADER.size + SUM_SIZE
LEAST_USED: Final = HEADER_SIZE + FLOOR_SIZE + END_SIZE
"""What a file holds beside the records of jobs, at least."""


@attrs.frozen
class LogHeader:
    """How a file begins."""

    label: LogLabel
    number: int
    seed: int
    """The salt of the checksums in it."""

    def pack(self) -> bytes:
        """The first bytes of the file."""
        label = self.label
        data = _HEADER.pack(
            _MAGIC, LOG_FORMAT, label.slot, self.number, self.seed, len(label.fingerprint), label.fingerprint
        )
        return _sealed(data, 0)


def read_header(data: bytes) -> LogHeader | int | None:
    """The header of a file; the number of its format, if that is newer; None if it is none, or not all of one."""
    if len(data) < HEADER_SIZE or xxh3_64_intdigest(data[: _HEADER.size], 0) != unpack_sum(data, _HEADER.size)[0]:
        return None
    magic, version, slot, number, seed, length, fingerprint = _HEADER.unpack_from(data)
    if magic != _MAGIC:
        return None
    return version if version > LOG_FORMAT else LogHeader(LogLabel(fingerprint[:length], slot), number, seed)
