"""Jobs as values for the `Presenter`. Only ids, names, states, times, workers and reasons are public."""

from __future__ import annotations

import reprlib
from typing import TYPE_CHECKING, Final

from ._text import MAX_NAME, MAX_TEXT, public

if TYPE_CHECKING:
    from collections.abc import Mapping

    from actors.app._monitor import JobView


def _repr(length: int, items: int) -> reprlib.Repr:
    limits = reprlib.Repr()
    limits.maxstring = limits.maxother = limits.maxlong = length
    limits.maxdict = limits.maxlist = limits.maxtuple = items
    limits.maxlevel = 4
    return limits


_SHORT: Final = _repr(MAX_NAME, 20).repr
_LONG: Final = _repr(MAX_TEXT - MAX_NAME, 100).repr
_PUBLIC_FIELDS: Final = ("id", "job", "state", "holder")


def _arguments(values: Mapping[str, object]) -> str:
    """Return one text, because the presenter does not redact dictionary keys."""
    return ", ".join(f"{name}={_SHORT(value)}" for name, value in values.items())


def _lines(lines: list[str], *, redacted: bool) -> list[str]:
    """Even the number of lines says something about the data."""
    return [""] if redacted and lines else lines


def failed_row(job: JobView) -> dict[str, object]:
    """Return an item of `/jobs/failed.json`."""
    return {
        "id": public(job.id),
        "enqueued_at": job.enqueued_at,
        "failed_at": job.time,
        "attempts": job.failures,
        "arguments": _arguments(job.arguments),
        "error": job.error,
        "location": job.attempts[-1].location,
    }


def job_row(job: JobView) -> dict[str, object]:
    """Return an item of `/jobs/list.json`."""
    fields, reason = job.fields(), job.reason
    return {
        **{name: public(str(value)) if value and name in _PUBLIC_FIELDS else value for name, value in fields.items()},
        "worker": public(job.worker) or None,
        "arguments": _arguments(job.arguments) or None,
        "error": job.error or None,
        "reason": reason
        and {"code": public(reason.code), "text": public(reason.text), "detail": reason.detail or None},
    }


def job_page(job: JobView, stack: tuple[str, ...], *, redacted: bool) -> dict[str, object]:
    """Return the content of `/jobs/job.json`."""
    attempts = [
        {
            "worker": public(each.worker) or None,
            "started_at": each.started_at,
            "ended_at": each.ended_at,
            "error": each.problem or None,
            "location": each.location or None,
            "traceback": _lines(each.traceback.splitlines(), redacted=redacted),
        }
        for each in job.attempts
    ]
    return {
        **job_row(job),
        "arguments": _lines([f"{name}={_LONG(value)}" for name, value in job.arguments.items()], redacted=redacted),
        "result": job.result and _LONG(job.result[0]),
        "attempts": attempts,
        "stack": _lines([*stack], redacted=redacted),
    }
