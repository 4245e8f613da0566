"""Jobs as values for the `Presenter`. Only ids, names, states, times, workers and reasons are public.

Nothing is decoded for a client that is `redacted`.
"""

import reprlib
from typing import Final

from lifecycle._util._text import printable
lazy from actors._jobs.monitor import Call, JobView

from ._text import MAX_NAME, MAX_TEXT, REDACTED, PublicText, public

_SHORT: Final = reprlib.Repr(
    maxlevel=4, maxdict=20, maxlist=20, maxtuple=20, maxstring=MAX_NAME, maxlong=MAX_NAME, maxother=MAX_NAME
).repr
_PUBLIC_FIELDS: Final = ("id", "job", "state", "holder")


def _arguments(call: Call) -> str:
    """Return one text, because the presenter does not redact dictionary keys."""
    return ", ".join(call.texts(_SHORT))


def _lines(lines: list[str], *, redacted: bool) -> list[str]:
    """Even the number of lines says something about the data."""
    return [""] if redacted and lines else lines


def entity_row(kind: str, key: str, *, redacted: bool) -> dict[str, object]:
    """Name an entity. If the presenter escapes or shortens its key, `hex` has its bytes, for links and actions."""
    row: dict[str, object] = {"type": public(kind), "key": key}
    if not redacted and printable(key, MAX_TEXT) != key:
        row["hex"] = PublicText(key.encode(errors="surrogatepass").hex())
    return row


def failed_row(job: JobView, *, redacted: bool) -> dict[str, object]:
    """Return an item of `/jobs/failed.json`."""
    return {
        "id": public(job.id),
        "enqueued_at": job.enqueued_at,
        "failed_at": job.time,
        "attempts": job.failures,
        "arguments": REDACTED if redacted else _arguments(job.call()),
        "error": job.error,
        "location": job.attempts[-1].location,
    }


def job_row(job: JobView, *, redacted: bool) -> dict[str, object]:
    """Return an item of `/jobs/list.json`."""
    return _row(job, None if redacted else job.call())


def _row(job: JobView, call: Call | None) -> dict[str, object]:
    fields, reason, entity = job.fields(), job.reason, job.entity
    return {
        **{name: public(str(value)) if value and name in _PUBLIC_FIELDS else value for name, value in fields.items()},
        "worker": public(job.worker) or None,
        "task": call and call.task,
        "arguments": (REDACTED * job.has_arguments if call is None else _arguments(call)) or None,
        "entity": entity and entity_row(*entity, redacted=call is None),
        "error": job.error or None,
        "reason": reason and _reason_row(*reason),
    }


def _reason_row(code: str, text: str, detail: str) -> dict[str, object]:
    return {"code": public(code), "text": public(text), "detail": detail or None}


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
    call = None if redacted else job.call()
    arguments = [REDACTED] * job.has_arguments if call is None else call.texts(repr)
    result = (REDACTED if redacted else repr(job.result())) if job.has_result else None
    lines = (line for each in job.attempts for line in (each.problem, *each.traceback.splitlines()))
    texts = [*arguments, result or "", *stack, *lines]
    return {
        **_row(job, call),
        "arguments": arguments,
        "result": result,
        "is_long": not redacted and any(len(text) > MAX_TEXT for text in texts),
        "attempts": attempts,
        "may_lack_attempts": job.may_lack_attempts,
        "stack": _lines([*stack], redacted=redacted),
    }
