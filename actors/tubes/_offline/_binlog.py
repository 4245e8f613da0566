"""A reader for beanstalkd's `binlog.N` files, format version 7.

A file holds a version number, then records, then zeros. A record consists of the tube name's length, the name, 80 bytes
of job metadata, and the body with CRLF. A length of 0 marks an update to an earlier job, without name or body. There
are no checksums. beanstalkd opens a new file at each start, so any file may end with a partial record.
"""

from __future__ import annotations

import re
from itertools import pairwise
from struct import Struct
from typing import Final, Literal, final
lazy from pathlib import Path

import attrs

from actors.tubes._errors import import_refused
from actors.tubes._job_store._saved_job import SavedJob, SavedState
from lifecycle._util._struct import replace
from transport._beanstalk import LONGEST_NAME, is_tube_name
lazy from lifecycle import FileLayer

FORMAT: Final = 7

_MAX_MISSING_FILES: Final = 100_000
_NAME: Final = re.compile(r"binlog\.(0|[1-9][0-9]{0,17})")
_LENGTH = Struct("<i")
# id, priority, delay, ttr, size of the body, created, due, reserves, timeouts, releases, buries, kicks, state.
# Times are nanoseconds.
_JOB = Struct("<QI4xqqi4xqqIIIIIB3x")
_STATES: Final[dict[int, SavedState | Literal["deleted"]]] = {
    0: "deleted", 1: "ready", 2: "ready", 3: "buried", 4: "delayed",
}  # fmt: skip
_BILLION: Final = 10**9


@attrs.frozen
class Damage:
    """The location and description of unreadable data."""

    file: Path
    offset: int
    """In bytes."""
    problem: str


@final
@attrs.frozen
class Source:
    """The jobs to import, from a binlog or an export file."""

    jobs: dict[int, SavedJob]
    """Jobs by ID, with Unix timestamps."""
    next_id: int
    """The first unused job ID."""
    damage: list[Damage] = attrs.field(factory=list)
    """Unreadable regions. If there are any, jobs may be missing and deleted jobs may reappear."""


def read_beanstalkd(files: FileLayer, directory: Path) -> Source:
    """Read the jobs of a stopped beanstalkd, up to the first invalid record of each file. Blocking and read-only.

    beanstalkd reuses the IDs of jobs that it fails to recover, which happens after a job of maximum size. In that case
    the older job gets a new ID here.

    Raises `TubesError` if there is no binlog or its format is unsupported, and `OSError`.
    """
    damage: list[Damage] = []
    numbers = sorted(int(match[1]) for match in map(_NAME.fullmatch, files.names(directory)) if match)
    if not numbers:
        raise import_refused(directory, "the directory contains no beanstalkd binlog.N files")
    reader = _BinlogReader()
    for previous, number in pairwise([numbers[0] - 1, *numbers]):
        missing = range(previous + 1, number)
        if number - previous > _MAX_MISSING_FILES:
            raise import_refused(directory, f"binlog.{previous} and binlog.{number} are not parts of one log")
        damage.extend(Damage(directory / f"binlog.{gap}", 0, "the file is missing") for gap in missing)
        path = directory / f"binlog.{number}"
        with files.open(path) as file:
            data = file.read(_LENGTH.size, 0)
            version = _LENGTH.unpack(data)[0] if len(data) == _LENGTH.size else 0
            if not version:  # beanstalkd was killed while creating the file
                continue
            if version != FORMAT:
                raise import_refused(path, f"unsupported binlog format {version}; expected {FORMAT}")
            data = file.read(file.status().size, 0)
        try:
            reader.read(data)
        except _InvalidRecord as broken:
            damage.append(Damage(path, reader.offset, str(broken)))
    reader.renumber()
    return Source(reader.jobs, reader.highest + 1, damage)


class _InvalidRecord(Exception):
    """An invalid binlog record."""


class _BinlogReader:
    def __init__(self) -> None:
        self.jobs: dict[int, SavedJob] = {}
        self.highest = 0
        self.offset = 0
        self._burials = 0
        self._displaced: list[SavedJob] = []
        """Jobs whose IDs beanstalkd reused."""

    def renumber(self) -> None:
        """Assign new IDs to the displaced jobs."""
        for job in self._displaced:
            self.highest += 1
            self.jobs[self.highest] = replace(job, id=self.highest)

    def read(self, data: bytes) -> None:
        """Apply the records of one file."""
        self.offset = _LENGTH.size
        while (end := self._take(data, self.offset)) is not None:
            self.offset = end

    def _take(self, data: bytes, at: int) -> int | None:
        """Apply the record at offset `at` and return its end offset, or None after the last record."""
        if not data[at : at + _LENGTH.size + _JOB.size].strip(b"\0"):
            return None
        if at + _LENGTH.size > len(data):
            raise _InvalidRecord("truncated record")
        length: int = _LENGTH.unpack_from(data, at)[0]
        if not 0 <= length <= LONGEST_NAME:
            raise _InvalidRecord(f"invalid tube name length {length}")
        at += _LENGTH.size
        name = data[at : at + length]
        at += length
        if at + _JOB.size > len(data):
            raise _InvalidRecord("truncated record")
        (
            number, priority, delay, ttr, size, created, due, reserves, timeouts, releases, buries, kicks, state,
        ) = _JOB.unpack_from(data, at)  # fmt: skip
        at += _JOB.size
        kind = _STATES.get(state)
        if not number or kind is None:
            raise _InvalidRecord(f"invalid job ID {number} or state {state}")
        body = b""
        if length:
            if not is_tube_name(name):
                raise _InvalidRecord(f"invalid tube name {name!r}")
            if size < 2 or at + size > len(data):
                raise _InvalidRecord("truncated job body")
            body = data[at : at + size - 2]
            at += size
            if data[at - 2 : at] != b"\r\n":
                raise _InvalidRecord("job body does not end with CRLF")
        self.highest = max(self.highest, number)
        known = self.jobs.get(number)
        if kind == "deleted":
            self.jobs.pop(number, None)
        elif length or known is not None:  # otherwise it was deleted, or has a full record later
            if known is not None and not length:
                name, body = known.tube, known.body
            elif known is not None and known.created != created / _BILLION:
                self._displaced.append(known)
                known = None
            place = due / _BILLION if kind == "delayed" else 0.0
            if kind == "buried":
                # Compaction rewrites buried jobs, which must not change their burial order.
                is_same = known is not None and known.state == "buried" and known.buries == buries
                self._burials += 1
                place = known.due if known is not None and is_same else float(self._burials)
            self.jobs[number] = SavedJob(
                id=number,
                tube=name,
                priority=priority,
                delay=delay // _BILLION,
                ttr=max(1, ttr // _BILLION),
                body=body,
                created=created / _BILLION,
                state=kind,
                due=place,
                reserves=reserves,
                timeouts=timeouts,
                releases=releases,
                buries=buries,
                kicks=kicks,
            )
        return at
