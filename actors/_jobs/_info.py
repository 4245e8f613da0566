"""The descriptions of a stored job for applications, and their conversion from a row. Sans-I/O."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, ClassVar, Final

import attrs
import msgspec

from actors._errors import ActorError
from actors._jobs.table._control import STATES_WITH_WORKER, UNFINISHED_STATES, JobState as JobState, JobSummary
from actors._model.core._current import current_cell
from lifecycle._util._error_classes import exported_from
from lifecycle._util._error_observers import NOT_THE_TEST, is_observed, report_job_read
from transport.wire._values import MASK, shown_value
lazy from actors._jobs.table._values import AttemptRecord

lazy from .registry._definition import ArgumentCodec, JobDefinition

_decode_arguments: Final = msgspec.msgpack.Decoder(dict[str, bytes]).decode


# These two are dataclasses, which FastAPI and pydantic can serialize.
@dataclass(frozen=True, kw_only=True)
class AttemptInfo:
    """One attempt at a job, in `JobInfo.attempts`. The last three fields are None unless it has failed."""

    worker: str
    """The process that ran it, as `HOST:PID`."""
    started_at: datetime | None
    """In UTC. None for an attempt of a job in a channel, which records no time."""
    error_type: str | None = None
    """The module and class of its exception, such as `builtins.KeyError`. None if its process died."""
    error: str | None = None
    """One line with the class and text of its exception, or the reason that it has no result."""
    traceback: str | None = field(default=None, repr=False)


@dataclass(frozen=True, kw_only=True)
class JobInfo:
    """A stored job, from `Job.get` or `Job.list`. Times are in UTC, by the store's clock.

    Example::

        app = App("shop", "embedded:")

        @app.job
        def mail(user: int) -> None: ...

        async with app.open():
            info = await mail.get(await mail.options(delay=60).enqueue(7))
            assert (info.state, info.arguments) == ("scheduled", {"user": 7})
    """

    id: str
    name: str
    state: JobState
    """`waiting` is due. `scheduled` waits for its delay or snooze, and `retrying` for the backoff after a failure."""
    arguments: dict[str, object] = field(repr=False)
    """Those that the caller passed, by parameter name. A job that has succeeded has them only with `keep_result`."""
    priority: int
    enqueued_at: datetime
    scheduled_at: datetime
    """As in `JobAttempt`."""
    finished_at: datetime | None
    """When it succeeded, failed permanently or was cancelled."""
    attempts: tuple[AttemptInfo, ...]
    """The last ten that failed, oldest first, and then the one that is running or has succeeded."""
    position_: ClassVar[tuple[float, float, str] | None] = None
    """Its `Position` in a list. It is set on each instance, but is no field, so that serializers omit it."""


@exported_from("actors.app")
@attrs.define(eq=False)
class JobFailed(ActorError):
    """The job that `Job.result` awaits has failed permanently or was cancelled. `info` has its state and attempts."""

    info: JobInfo

    def __str__(self) -> str:
        info = self.info
        if info.state == "cancelled":
            return f"Job {info.name} {info.id} was cancelled"
        return f"Job {info.name} {info.id} has failed" + (f": {info.attempts[-1].error}" if info.attempts else "")


def job_infos(job: JobDefinition, rows: Sequence[JobSummary]) -> list[JobInfo]:
    """Describe calls of `job` for the application, which thereby learns of their failed attempts."""
    if is_observed():
        for row in rows:  # A test that polls a job until it succeeds reads its failed attempts without looking at them.
            report_job_read(row.id, current_cell() if row.state == "failed" else NOT_THE_TEST)
    readers, infos = job.arguments.readers, list[JobInfo]()
    for row in rows:
        arguments: dict[str, Any] = stored_arguments(row.arguments)
        for name, data in arguments.items():
            try:
                arguments[name] = readers[name](data)
            except Exception:  # The slower way converts the value or shows it as plain data.
                arguments[name] = _other_argument(name, data, row.secret, job.arguments)
        enqueued_at, state = utc_time(row.enqueued_at), row.state
        has_attempts = row.failed_attempts or state in STATES_WITH_WORKER  # This saves a call for most rows.
        # The initializer of a frozen dataclass would take three times as long, and `dict.update` twice.
        fields = (info := object.__new__(JobInfo)).__dict__
        fields["id"] = row.id
        fields["name"] = job.name
        fields["state"] = state
        fields["arguments"] = arguments
        fields["priority"] = row.priority
        fields["enqueued_at"] = enqueued_at
        fields["scheduled_at"] = enqueued_at if row.scheduled_at == row.enqueued_at else utc_time(row.scheduled_at)
        fields["finished_at"] = None if state in UNFINISHED_STATES else utc_time(row.at)
        fields["attempts"] = tuple(map(_attempt_info, row.attempts())) if has_attempts else ()
        fields["position_"] = row.position_tuple()
        infos.append(info)
    return infos


def _other_argument(name: str, data: bytes, secret: str, codec: ArgumentCodec) -> object:
    """Return an argument that needs a conversion, or is from another version of the function."""
    try:
        return codec.decode_argument(name, data)
    except KeyError, ValueError:
        return shown_argument(name, data, secret, codec)


def job_info(job: JobDefinition, row: JobSummary) -> JobInfo:
    """Like `job_infos`, for one call."""
    return job_infos(job, [row])[0]


def stored_id(text: str) -> str:
    """Return an id as it is stored, from one that was pasted with spaces or has passed through upper case."""
    text = text.strip()
    return text.lower() if re.fullmatch("[0-9A-F]{24}", text) else text


def _attempt_info(record: AttemptRecord) -> AttemptInfo:
    return AttemptInfo(
        worker=record.worker,
        started_at=None if record.started_at is None else utc_time(record.started_at),
        error_type=record.error_type or None,
        error=record.problem or None,
        traceback=record.traceback or None,
    )


def stored_arguments(data: bytes) -> dict[str, bytes]:
    """Return a row's serialized arguments, or none if they are gone or were not written by `enqueue`."""
    try:
        return _decode_arguments(data) if data else {}
    except msgspec.MsgspecError, UnicodeError:
        return {}


def shown_argument(name: str, value: object, secret: str, codec: ArgumentCodec | None) -> object:
    """Mask the secrets that the job's writer or this version declares, or the whole value if their place is unknown."""
    was_secret, is_secret = name in secret.split(","), codec is not None and name in codec.secret.split(",")
    if isinstance(value, bytes) and (is_secret or not was_secret):
        with suppress(ValueError):
            return shown_value(value) if codec is None else codec.show(name, value)
    return MASK if was_secret or is_secret else value


def utc_time(seconds: float) -> datetime:
    """Convert seconds since the epoch."""
    try:
        return datetime.fromtimestamp(seconds, UTC)
    except ValueError, OverflowError, OSError:  # Only another program can have stored such a time.
        return datetime.fromtimestamp(0, UTC)
