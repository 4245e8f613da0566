"""The routes that find, list and control jobs.

They are not part of the live view, because a browser cannot send the admin token over a WebSocket.
"""

from __future__ import annotations

from difflib import get_close_matches
from functools import partial
from typing import TYPE_CHECKING, Final, Literal, TypeAlias, TypeVar, final
from urllib.parse import parse_qsl

import msgspec
import trio

from actors._errors import InvalidSetting
from lifecycle._util._logs import get_logger
from lifecycle._util._struct import Struct
from lifecycle._util._text import describe_error

from ._api import FORMAT, json_answer, text_answer
from ._job_rows import failed_row, job_page, job_row
from ._text import public

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors.app._monitor import JobBrowser, JobMonitor, JobStatus
    from leases._jobs._control import Position
    from transport import HttpRequest, HttpResponse

    from ._jobs import JobsPanel
    from ._presenter import Presenter

T = TypeVar("T")
Action: TypeAlias = Literal["retry", "discard", "cancel"]

MAX_FAILED: Final = 50
"""Maximum failed jobs per response."""
DEFAULT_LIMIT: Final = 50
MAX_LIMIT: Final = 200

STORE_TIMEOUT: Final = 9.0
"""Seconds per request. The HTTP server allows ten, and its own timeout response would not say what to do."""
PART_TIME: Final = 2.0
"""Seconds after which an action on all jobs ends its step, if the client will continue it."""

_log = get_logger("tenure.page")


class QueueAction(Struct, frozen=True, forbid_unknown_fields=True):
    """The JSON body of a pause or resume."""

    job: str


class JobAction(QueueAction, frozen=True):
    """The JSON body of a retry, discard or cancel. `id` has no default, so that a missing one cannot discard all."""

    id: str | None
    state: Literal["waiting", "scheduled", "retrying", "running", "failed"] | None = None
    """The state of the jobs to cancel."""
    after: str | None = None
    """If present, the response may cover a part, and then has the `after` of the next request."""


class _Refused(Exception):
    def __init__(self, status: int, line: str) -> None:
        super().__init__(line)
        self.status = status


@final
class JobsApi:
    """HTTP handlers for jobs. The server has authorized a request before it calls one of `actions`."""

    def __init__(self, jobs: JobsPanel, presenter_for: Callable[[HttpRequest], Presenter]) -> None:
        self._jobs = jobs
        self._presenter_for = presenter_for
        self._listing = {False: trio.Lock(), True: trio.Lock()}
        """Limits the load on the store. Anonymous clients have their own lock, so that they delay nobody else."""
        views = {"failed": self._failed, "list": self._list, "job": self._job}
        self.views: dict[str, Callable[[HttpRequest], Awaitable[HttpResponse]]] = {
            f"/jobs/{name}.json": partial(self._read, view) for name, view in views.items()
        }
        actions = {
            **{name: partial(self._act, name) for name in ("retry", "discard", "cancel")},
            **{name: partial(self._set_paused, name) for name in ("pause", "resume")},
        }
        self.actions = {f"/jobs/{name}": partial(self._write, name, action) for name, action in actions.items()}

    # ---------------------------------------------------------------- what all routes share

    async def _read(
        self, view: Callable[[dict[str, str], Presenter], Awaitable[dict[str, object]]], request: HttpRequest
    ) -> HttpResponse:
        presenter = self._presenter_for(request)

        async def call() -> object:
            return presenter.present({"format": FORMAT, **await view(dict(parse_qsl(request.query)), presenter)})

        async with self._listing[presenter.redacted]:
            return await _answer(call, presenter, "Cannot read the jobs")

    async def _write(
        self, name: str, action: Callable[[bytes], Awaitable[object]], request: HttpRequest
    ) -> HttpResponse:
        failure = f"The {name} may be incomplete, and is safe to repeat"
        return await _answer(partial(action, request.body), self._presenter_for(request), failure)

    def _monitor(self, missing: str) -> JobMonitor:
        if (monitor := self._jobs.monitor) is None:
            raise _Refused(404, f"No such job: {missing}")
        return monitor

    def _browser(self, missing: str) -> JobBrowser:
        return self._monitor(missing).browser()

    async def _named(self, name: str) -> JobStatus:
        if (job := await self._jobs.find(name)) is None:
            raise _Refused(404, f"No such job: {name}")
        return job

    # ---------------------------------------------------------------- reads

    async def _failed(self, query: dict[str, str], _: Presenter) -> dict[str, object]:
        """`GET /jobs/failed.json?job=name&order=oldest`"""
        name, order = _required(query, "job"), query.get("order", "oldest")
        if order not in ("oldest", "newest"):
            raise _Refused(400, "order must be oldest or newest")
        monitor, job = self._monitor(name), await self._named(name)
        found = await (
            monitor.failed(job, limit=MAX_FAILED) if order == "oldest" else monitor.newest_failed(job, MAX_FAILED)
        )
        return {"failed": [*map(failed_row, found)]}

    async def _list(self, query: dict[str, str], _: Presenter) -> dict[str, object]:
        """`GET /jobs/list.json?job=name&state=failed&limit=50&after=position`"""
        from leases._jobs._control import JOB_STATES

        name, state, limit = query.get("job", ""), query.get("state"), query.get("limit", str(DEFAULT_LIMIT))
        if state is not None and state not in JOB_STATES:
            raise _Refused(400, f"state must be one of {', '.join(JOB_STATES)}")
        if not (limit.isascii() and limit.isdecimal() and len(limit) <= 3 and 1 <= int(limit) <= MAX_LIMIT):
            raise _Refused(400, f"limit must be an integer from 1 to {MAX_LIMIT}")
        browser, job = self._browser(name), await self._named(name) if name else None
        page = await browser.newest(job, state, int(limit), _position(query.get("after", "")))
        last = page[-1].position if page else None
        has_more = last is not None and bool(await browser.newest(job, state, 1, last))
        return {"jobs": [*map(job_row, page)], "after": public(last.text()) if last and has_more else None}

    async def _job(self, query: dict[str, str], presenter: Presenter) -> dict[str, object]:
        """`GET /jobs/job.json?id=ID`"""
        id = _required(query, "id").strip()
        if (job := await self._browser(id).find(id)) is None:
            near = get_close_matches(id.lower(), self._jobs.names, 1)
            advice = (
                f"Did you mean the job {near[0]}?" if near else "It may have succeeded and expired, or been discarded."
            )
            raise _Refused(404, f"No job has the id {id}. {advice}")
        stack_of = self._monitor(id).stacks.get(job.name) if job.state == "running" else None
        return job_page(job, () if stack_of is None else stack_of(job.id), redacted=presenter.redacted)

    # ---------------------------------------------------------------- actions

    async def _set_paused(self, action: str, body: bytes) -> object:
        """`POST /jobs/pause` or `/jobs/resume` with `{"job": "name"}`"""
        name = _decode(body, QueueAction, '{"job": "name"}').job
        browser, job = self._browser(name), await self._named(name)
        _log.warning("%s: %s of %s requested through the dashboard", self._monitor(name).name, action, name)
        await browser.set_paused(job, is_paused=action == "pause")
        return {"is_paused": action == "pause"}

    async def _act(self, action: Action, body: bytes) -> object:
        """`POST /jobs/retry`, `/jobs/discard` or `/jobs/cancel` with a `JobAction`. The id null stands for all."""
        from leases._jobs._control import UNFINISHED_STATES

        target = _decode(body, JobAction, '{"job": "name", "id": "ID" or null for all}')
        states = UNFINISHED_STATES if action == "cancel" else ("failed", None)
        if target.id is None and target.state not in states:
            raise _Refused(400, f"To {action} all jobs, state must be one of {', '.join(filter(None, states))}")
        monitor, job = self._monitor(target.job), await self._named(target.job)
        state = (target.state or "") if action == "cancel" else "failed"
        which = f"all {state} jobs" if target.id is None else f"{state} job {public(target.id)}".strip()
        _log.warning("%s: %s of %s of %s requested through the dashboard", monitor.name, action, which, target.job)
        if target.id is None:
            return await (
                self._cancel_all(job, target) if action == "cancel" else _change_all(monitor, action, job, target)
            )
        if action == "cancel":
            count, reason = int(await self._browser(target.job).cancel(job, target.id)), "it is unknown or has finished"
        else:
            count = await (monitor.retry if action == "retry" else monitor.discard)(job, target.id)
            remains = not count and action == "retry" and await monitor.has_failed(job, target.id)
            reason = monitor.why_not_retried(job) if remains else "it is not among the failed jobs"
        if not count:
            raise _Refused(404, f"Cannot {action} {which}: {reason}.")
        return {"count": count}

    async def _cancel_all(self, job: JobStatus, target: JobAction) -> object:
        assert target.state is not None
        browser, total, until = self._browser(target.job), 0, trio.current_time() + PART_TIME
        after: Position | None = _position(target.after or "")
        while after is not None:
            count, after = await browser.cancel_step(job, target.state, after)
            total += count
            if target.after is not None and trio.current_time() >= until:
                break
        return {"count": total} if after is None else {"count": total, "after": after.text()}


async def _change_all(monitor: JobMonitor, action: Action, job: JobStatus, target: JobAction) -> object:
    """Retry or discard all failed jobs. These go oldest first, so a later part needs no position."""
    total, until = 0, trio.current_time() + PART_TIME

    def on_step(count: int) -> None:
        nonlocal total
        total += count
        if target.after is not None and count and trio.current_time() >= until:
            scope.cancel()

    with trio.CancelScope() as scope:
        return {"count": await (monitor.retry if action == "retry" else monitor.discard)(job, None, on_step)}
    return {"count": total, "after": ""}


async def _answer(call: Callable[[], Awaitable[object]], presenter: Presenter, failure: str) -> HttpResponse:
    """Return the result of `call` as JSON. `failure` begins the response to a store error."""
    try:
        with trio.move_on_after(STORE_TIMEOUT):
            return json_answer(await call(), presenter)
    except _Refused as refusal:
        return text_answer(refusal.status, str(refusal))
    except InvalidSetting as error:  # The store is etcd.
        return text_answer(501, str(error))
    except Exception as error:
        _log.debug("%s", failure, exc_info=error)
        return text_answer(503, f"{failure}: {presenter.present(describe_error(error))}")
    return text_answer(503, f"{failure}: the store did not finish within {STORE_TIMEOUT:g} s.")


def _required(query: dict[str, str], name: str) -> str:
    if not (value := query.get(name, "")):
        raise _Refused(400, f"Missing parameter: {name}")
    return value


def _decode(body: bytes, kind: type[T], expected: str) -> T:
    try:
        return msgspec.json.decode(body, type=kind)
    except (msgspec.MsgspecError, UnicodeError) as error:
        raise _Refused(400, f"Invalid body, expected {expected}: {error}") from None


def _position(text: str) -> Position:
    from leases._jobs._control import Position

    try:
        return Position.parse(text)
    except ValueError:
        raise _Refused(400, "after must be the value from the previous response") from None
