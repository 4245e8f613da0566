"""Decode the arguments in a job's row, and convert a failed attempt to its settlement. Sans-I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from actors._workers._failures import is_permanent
from actors.app._retry import is_snooze, retry_delay
from actors.mq import PayloadDamaged
from leases._jobs._values import Failure, Settlement
from lifecycle._util._text import MAX_DESCRIPTION, describe_error, printable, printable_lines
from lifecycle._util._tracebacks import application_line, with_traceback_text, without_callers

if TYPE_CHECKING:
    from random import Random

    from actors.app._registry._definition import JobDefinition
    from leases._jobs._values import ClaimedJob

MAX_TRACEBACK: Final = 8000
"""Characters that are stored for each failed attempt."""

_decode: Final = msgspec.msgpack.Decoder(dict[str, bytes]).decode


def arguments_of(data: bytes) -> dict[str, bytes]:
    try:
        return _decode(data)
    except msgspec.MsgspecError as error:
        raise PayloadDamaged(f"it is not a job; only enqueue() may write to a job's queue ({error})") from None


def failure_of(error: BaseException) -> Failure:
    cls = type(error)
    return Failure(
        error_type=printable(f"{cls.__module__}.{cls.__qualname__}"),
        error=describe_error(error, MAX_DESCRIPTION),
        location=application_line(error) or "",
        traceback=printable_lines(without_callers(with_traceback_text(error)[1]), MAX_TRACEBACK),
    )


def settlement_after(error: BaseException, definition: JobDefinition, job: ClaimedJob, random: Random) -> Settlement:
    """Return whether a job whose attempt has raised `error` fails permanently, or else when it runs again."""
    failure = None if is_snooze(error) else failure_of(error)
    if failure is not None and (job.failures >= definition.retries or is_permanent(error)):
        return Settlement(job.id, job.runs, "failed", failure=failure)
    delay = retry_delay(error, definition.backoff.delay(job.failures + 1, random))
    return Settlement(job.id, job.runs, "waiting", delay, failure)
