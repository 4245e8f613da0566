"""Encode the arguments of the job table's routines, and decode what they return. Sans-I/O."""

import codecs
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from math import isnan
from struct import Struct
from typing import Any, Final, final

import msgspec
lazy from psycopg.pq.abc import PGresult

from leases._sql.postgres._binary import bigint_array, bytea_array, double_array, encoded_text_array, text_array

from .._control import JobDetails
from .._values import MAX_ATTEMPT_RECORDS, AttemptRecord, Failure, State, StoredJob, WorkerRecord, decode_attempts

_NUMBER: Final = Struct("!q")
_JOB: Final = Struct("!dddiihh?")  # at, enqueued_at, scheduled_at, failures, crashes, state, rank, holds
_DETAILS: Final = Struct("!dd?dii")  # the time, started_at, is_cancelled, expires_at, runs, size
_escape: Final = codecs.getencoder("unicode_escape")  # `str.encode` would look it up each time.


def text(value: str) -> bytes:
    """Encode any string as ASCII, even one with NUL or a lone surrogate, which the server would reject."""
    return _escape(value)[0]


def texts(values: Iterable[str]) -> bytes:
    return encoded_text_array([text(value) for value in values])


def optional_texts(values: Iterable[str]) -> bytes:
    """Like `texts`, with NULL for an empty string."""
    return encoded_text_array([text(value) if value else None for value in values])


def unescape(stored: bytes) -> str:
    """Reverse `text`."""
    return stored.decode("unicode_escape" if b"\\" in stored else "latin-1")


def failure_json(failure: Failure) -> str:
    """Encode a `Failure` or an `AttemptRecord` in ASCII. Unlike msgspec, `json` accepts lone surrogates."""
    return json.dumps(msgspec.structs.asdict(failure))  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]


def finished_columns(jobs: Sequence[JobDetails]) -> list[bytes]:
    """Encode succeeded and cancelled jobs: their `job_columns`, and then how they ended."""
    return [
        *job_columns([each.job for each in jobs], {each.job.id: each.worker for each in jobs if each.worker}),
        double_array([each.started_at for each in jobs]),
        double_array([each.expires_at for each in jobs]),
        bigint_array([each.is_cancelled for each in jobs]),
        bytea_array([each.result or None for each in jobs]),
    ]


def job_columns(jobs: Sequence[StoredJob], succeeded_on: Mapping[str, str] = {}) -> list[bytes]:
    """Encode whole jobs as one array for each column. `succeeded_on` has the workers of succeeded jobs, by id."""
    attempts: list[str] = []
    for job in jobs:
        success = [json.dumps({"worker": succeeded_on[job.id]})] if job.id in succeeded_on else []
        attempts.append(f"[{', '.join([*map(failure_json, job.attempts[-MAX_ATTEMPT_RECORDS:]), *success])}]")
    return [
        texts(job.id for job in jobs),
        texts(job.queue for job in jobs),
        bigint_array([job.state for job in jobs]),
        double_array([job.at for job in jobs]),
        double_array([job.enqueued_at for job in jobs]),
        double_array([job.scheduled_at for job in jobs]),
        bigint_array([-job.priority for job in jobs]),
        bigint_array([job.failures for job in jobs]),
        bigint_array([job.crashes for job in jobs]),
        texts(job.secret for job in jobs),
        texts(job.message_id for job in jobs),
        text_array(attempts),
        bytea_array([job.arguments for job in jobs]),
        texts(job.module for job in jobs),
        texts(job.headers for job in jobs),
        texts(job.lock_key for job in jobs),
        texts(job.unique_key for job in jobs),
        bigint_array([job.holds for job in jobs]),
        bytea_array([job.entity.encode() or None for job in jobs]),
    ]


def workers_by_queue(workers: Iterable[Sequence[Any]]) -> dict[str, list[WorkerRecord]]:
    """Group the JSON of `LIVE_WORKERS` by the escaped names of their queues."""
    serving: dict[str, list[WorkerRecord]] = {}
    for *fields, queues in workers:
        for queue in queues:
            serving.setdefault(queue, []).append(WorkerRecord(*fields))
    return serving


def _is_success(record: dict[str, Any]) -> bool:
    return record.keys() == {"worker"}


def _failures(stored: bytes, state: int) -> tuple[AttemptRecord, ...]:
    """Read the column `attempts`, without the record of a success."""
    records = decode_attempts(stored)
    has_success = state == State.SUCCEEDED and records and records[-1] == AttemptRecord(worker=records[-1].worker)
    return records[:-1] if has_success else records


@final
class Reader:
    """The result of a routine, read from front to back."""

    __slots__ = ("_at", "_data")

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    @staticmethod
    def of(result: PGresult) -> Reader:
        """Return the reader of all rows."""
        return Reader(b"".join([result.get_value(row, 0) or b"" for row in range(result.ntuples)]))

    def __len__(self) -> int:
        """The bytes that are left."""
        return len(self._data) - self._at

    def fields(self, layout: Struct) -> tuple[Any, ...]:
        self._at += layout.size
        return layout.unpack_from(self._data, self._at - layout.size)

    def number(self) -> int:
        number: int = self.fields(_NUMBER)[0]
        return number

    def take(self, size: int) -> bytes:
        self._at += size
        return self._data[self._at - size : self._at]

    def text(self) -> str:
        start = self._at + _NUMBER.size  # A search reads millions of these.
        self._at = start + _NUMBER.unpack_from(self._data, self._at)[0]
        return unescape(self._data[start : self._at])

    def rest[T](self, read: Callable[[Reader], T]) -> list[T]:
        """Read items up to the end, each with a method such as `Reader.text`."""
        found: list[T] = []
        while self:
            found.append(read(self))
        return found

    def numbers_by_text(self) -> dict[str, int]:
        """Read pairs up to the end."""
        return dict(self.rest(lambda reader: (reader.text(), reader.number())))

    def details(self) -> JobDetails:
        now, started_at, is_cancelled, expires_at, runs, size = self.fields(_DETAILS)
        last: dict[str, Any] = {} if (worker := self.take(self.number())) == b"{}" else json.loads(worker)
        return JobDetails(
            now=now,
            started_at=None if isnan(started_at) else started_at,
            is_cancelled=is_cancelled,
            expires_at=None if isnan(expires_at) else expires_at,
            runs=runs,
            size=size,
            worker=last["worker"] if _is_success(last) else "",
            holder=self.text(),
            result=self.take(self.number()),
            job=self.job(),
        )

    def job(self) -> StoredJob:
        at, enqueued_at, scheduled_at, failures, crashes, state, rank, holds = self.fields(_JOB)
        return StoredJob(
            id=self.text(),
            queue=self.text(),
            secret=self.text(),
            message_id=self.text(),
            module=self.text(),
            headers=self.text(),
            lock_key=self.text(),
            unique_key=self.text(),
            attempts=_failures(self.take(self.number()), state),
            entity=self.text(),
            arguments=self.take(self.number()),
            state=State(state),
            at=at,
            enqueued_at=enqueued_at,
            scheduled_at=scheduled_at,
            priority=-rank,
            failures=failures,
            crashes=crashes,
            holds=holds,
        )
