"""What the methods of `Job` that inspect and control its calls do.

Each command is a coroutine function of a `JobControl`, which a client runs.
"""

from datetime import timedelta
from functools import partial
from math import inf
from typing import Any, Final

import trio

from actors._errors import InvalidSetting
from actors._jobs._info import JobFailed, JobInfo, job_info, job_infos, stored_id
from actors._jobs._result_waits import waiting_for
from actors._jobs.table._control import JOB_STATES, START, WHOLE, JobControl, JobDetails, JobState, Position
from actors._jobs.table._values import MAX_PAGE_BYTES
from leases import LeasesError
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._validation import is_integer, is_number
lazy from actors._jobs.registry._definition import JobDefinition

from ._base import Caller, CallTimedOut
from ._holds import release_for_reader
lazy from ._route import Route

MAX_LIMIT: Final = 10_000
_PAGE: Final = 200

# All in seconds.
MIN_POLL: Final = 0.005
MAX_POLL: Final = 0.5
"""`result` looks again after a tenth of the time that it has waited, within these limits."""
MIN_CALL_TIME: Final = 1.0
"""A look gets this long even if the timeout is closer, so that `timeout=0` returns a result that exists."""


async def get(job: JobDefinition, id: str, control: JobControl) -> JobInfo | None:
    found = await _find(job, id, True, control)
    return None if found is None else job_info(job, found.summary())


async def _find(job: JobDefinition, id: str, with_arguments: bool, control: JobControl) -> JobDetails | None:
    found = await control.find(stored_id(id), prefix=WHOLE if with_arguments else 0) if _is_possible(id) else None
    return found if found is not None and found.job.queue == job.channel else None


def _is_possible(id: object) -> bool:
    """Return whether a job can have this id. Raises `TypeError`."""
    if not isinstance(id, str):
        advice = " Pass its id." if isinstance(id, JobInfo) else ""
        raise TypeError(f"A job's id is the str that enqueue returns (got {type(id).__name__}).{advice}")
    return id.strip().isprintable()


async def newest(
    job: JobDefinition, state: JobState | None, limit: int, after: JobInfo | None, control: JobControl
) -> list[JobInfo]:
    if state is not None and state not in JOB_STATES:
        raise InvalidSetting(f"state must be None or one of {', '.join(map(repr, JOB_STATES))} (got {state!r})")
    if not is_integer(limit, 1, MAX_LIMIT):
        raise InvalidSetting(f"limit must be an integer from 1 to {MAX_LIMIT:,} (got {limit!r}). Page with after=.")
    place = START if after is None else after.position_ if type(after) is JobInfo else None
    if place is None:
        raise InvalidSetting(f"after must be the last JobInfo of the previous page (got {type(after).__name__})")
    position, found = Position(*place), list[JobInfo]()
    while size := min(limit - len(found), _PAGE):
        page = await control.summaries(job.channel, state, size, position)
        found += job_infos(job, page)
        is_last = len(page) < size and sum(len(each.arguments) for each in page) < MAX_PAGE_BYTES
        if is_last:
            break
        position = page[-1].position
    return found


async def cancel(job: JobDefinition, id: str, control: JobControl) -> bool:
    return _is_possible(id) and await control.cancel(job.channel, [stored_id(id)]) > 0


async def cancel_uncommitted(route: Route, job: JobDefinition, id: str, connection: object, caller: Caller) -> bool:
    return _is_possible(id) and await route.cancel_uncommitted(job.channel, stored_id(id), connection, caller)


async def retry(job: JobDefinition, id: str, control: JobControl) -> bool:
    return _is_possible(id) and await control.retry(job.channel, stored_id(id))


async def set_paused(job: JobDefinition, is_paused: bool, control: JobControl) -> None:
    await control.set_paused(job.channel, job.capacity, is_paused=is_paused)


async def result(route: Route, job: JobDefinition, id: str, within: float | timedelta | None, caller: Caller) -> Any:
    """See `Job.result`."""
    with waiting_for(stored_id(id) if _is_possible(id) else ""):
        return await _poll_result(route, job, id, within, caller)


async def _poll_result(
    route: Route, job: JobDefinition, id: str, within: float | timedelta | None, caller: Caller
) -> Any:
    """Each look takes the route again, because the app may start or stop meanwhile."""
    seconds = to_optional_seconds(within)
    if seconds is not None and not is_number(seconds, 0, allow_inf=True):
        raise InvalidSetting(f"timeout must be a timedelta, seconds or None (got {within!r})")
    job.require_result()
    if (tester := route.override) is not None and not caller.is_async:
        caller = tester.caller  # Its clock cannot be frozen.
    await release_for_reader(caller, None)
    feature, clock = f"{job.name}.result()", caller.clock
    began, with_arguments = clock(), False
    deadline = inf if seconds is None else began + seconds
    await route.wait_for_earlier_turns(caller)
    if tester is not None and _is_possible(id):
        deadline -= await caller.call(tester, partial(tester.run_awaited, stored_id(id), deadline - began))
    while True:
        problem: Exception | None = None
        look = partial(_find, job, id, with_arguments)
        try:
            found = await route.read(route.client(), caller, feature, look, max(deadline - clock(), MIN_CALL_TIME))
        except (LeasesError, CallTimedOut) as error:
            if isinstance(error, LeasesError) and error.is_permanent_:
                raise
            problem, situation = error, "the store does not respond"
        else:
            if found is None:
                raise LookupError(f"Job {job.name} has no call with the id {id!r}. It is unknown or has expired.")
            situation = f"it is {found.state}"
            if found.state == "succeeded":
                return job.decode_result(found.job.id, found.result)
            if found.state in ("failed", "cancelled"):
                if with_arguments:
                    raise JobFailed(job_info(job, found.summary()))
                with_arguments = True
                continue
        if (now := clock()) >= deadline:
            raise trio.TooSlowError(f"Job {job.name} {id} has no result after {seconds:g} s: {situation}") from problem
        await caller.sleep(min(deadline - now, MAX_POLL, max(MIN_POLL, (now - began) / 10)))
