"""The routes that list, retry and discard failed jobs.

The list is not part of the live view, because a browser cannot send the admin token over a WebSocket.
"""

from __future__ import annotations

import reprlib
from functools import partial
from typing import TYPE_CHECKING, Final, Literal, final
from urllib.parse import parse_qs

import msgspec
import trio

from lifecycle._util._logs import get_logger
from lifecycle._util._struct import Struct
from lifecycle._util._text import describe_error

from ._api import FORMAT, json_answer, text_answer
from ._text import MAX_NAME, public

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors.app._status import FailedJob, JobMonitor, JobStatus
    from transport import HttpRequest, HttpResponse

    from ._jobs import JobsPanel
    from ._presenter import Presenter

MAX_FAILED: Final = 50
"""Maximum failed jobs per response."""

STORE_TIMEOUT: Final = 9.0
"""Seconds per request. The HTTP server allows ten, and its own timeout response would not say what to do."""

_log = get_logger("tenure.page")

_repr = reprlib.Repr()
_repr.maxstring = _repr.maxother = MAX_NAME
_repr.maxdict = _repr.maxlist = _repr.maxtuple = 20
_repr.maxlevel = 4


class JobAction(Struct, frozen=True, forbid_unknown_fields=True):
    """The JSON body of a retry or discard. `id` has no default, so that a missing one cannot discard all."""

    job: str
    id: str | None


_decode = msgspec.json.Decoder(JobAction).decode


@final
class JobsApi:
    """HTTP handlers for failed jobs. The server has authorized a request before it calls one of `actions`."""

    def __init__(self, jobs: JobsPanel, presenter_for: Callable[[HttpRequest], Presenter]) -> None:
        self._jobs = jobs
        self._presenter_for = presenter_for
        self._listing = {False: trio.Lock(), True: trio.Lock()}
        """Limits the load on the store. Anonymous clients have their own lock, so that they delay nobody else."""
        self.views = {"/jobs/failed.json": self._failed}
        self.actions = {f"/jobs/{name}": partial(self._act, name) for name in ("retry", "discard")}

    async def _failed(self, request: HttpRequest) -> HttpResponse:
        """`GET /jobs/failed.json?job=name`"""
        presenter = self._presenter_for(request)

        async def list_failed(monitor: JobMonitor, job: JobStatus) -> HttpResponse:
            failed = [*map(_row, await monitor.failed(job, limit=MAX_FAILED))]
            return json_answer(presenter.present({"format": FORMAT, "failed": failed}), presenter)

        if not (name := parse_qs(request.query).get("job", [""])[0]):
            return text_answer(400, "Missing parameter: job")
        async with self._listing[presenter.redacted]:
            return await self._with_job(name, list_failed, presenter, "Cannot list the failed jobs")

    async def _act(self, action: Literal["retry", "discard"], request: HttpRequest) -> HttpResponse:
        """`POST /jobs/retry` or `/jobs/discard` with `{"job": "name", "id": "ID"}`. The id null stands for all."""
        presenter = self._presenter_for(request)
        try:
            target = _decode(request.body)
        except (msgspec.MsgspecError, UnicodeError) as exc:
            return text_answer(400, f'Invalid body, expected {{"job": "name", "id": "ID" or null for all}}: {exc}')

        async def apply(monitor: JobMonitor, job: JobStatus) -> HttpResponse:
            which = "all failed jobs" if target.id is None else f"failed job {public(target.id)}"
            _log.warning("%s: %s of %s of %s requested through the dashboard", monitor.name, action, which, target.job)
            count = await (monitor.retry if action == "retry" else monitor.discard)(job, target.id)
            if not count and target.id is not None:
                remains = action == "retry" and await monitor.has_failed(job, target.id)
                reason = monitor.why_not_retried(job) if remains else "it is not among the failed jobs"
                return text_answer(404, f"Cannot {action} {which}: {reason}.")
            return json_answer({"count": count}, presenter)

        failure = f"The {action} may be incomplete, and is safe to repeat"
        return await self._with_job(target.job, apply, presenter, failure)

    async def _with_job(
        self,
        name: str,
        handle: Callable[[JobMonitor, JobStatus], Awaitable[HttpResponse]],
        presenter: Presenter,
        failure: str,
    ) -> HttpResponse:
        """Call `handle` for the job called `name`. `failure` begins the response to a store error."""
        try:
            with trio.move_on_after(STORE_TIMEOUT):
                monitor, job = self._jobs.monitor, await self._jobs.find(name)
                if monitor is None or job is None:
                    return text_answer(404, f"No such job: {name}")
                return await handle(monitor, job)
        except Exception as exc:
            _log.debug("%s", failure, exc_info=exc)
            return text_answer(503, f"{failure}: {presenter.present(describe_error(exc))}")
        return text_answer(503, f"{failure}: the store did not finish within {STORE_TIMEOUT:g} s.")


def _row(job: FailedJob) -> dict[str, object]:
    return {
        "id": public(job.id),
        "enqueued_at": job.enqueued_at,
        "attempts": job.attempts,
        # One text, because the presenter does not redact dictionary keys.
        "arguments": ", ".join(f"{name}={_repr.repr(value)}" for name, value in job.arguments.items()),
        "error": job.error,
        "location": job.location,
    }
