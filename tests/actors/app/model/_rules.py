"""The rules that a run must keep. Each yields one line per violation."""

from __future__ import annotations

from itertools import pairwise
from math import inf

from . import _options
from ._plan import DURATION, SNOOZE

TICK = 0.5
"""The seconds to which a process's death is known."""
WRITE_WITHIN = 1.0
START_WITHIN = 2.0
ISOLATED_ATTEMPT = 3
SILENCE = 15.0
"""Seconds without contact after which a process can be taken for dead: the TTL, less one heartbeat."""
RECOVERY = 8.0
"""Seconds after a fault in which a call can still time out and wait for its next retry."""
RESCUE_WITHIN = 90.0
"""Seconds for which a dead process can keep keys and places, if a deploy replaces the process that would rescue."""
ERRORS = {"raise": "ValueError", "exit": "SystemExit", "give up": "DoNotRetry"}


def violations(plan, processes):
    """Apply the rules that hold under the plan's profile."""
    profile, deaths = plan.profile, [each.seen for each in processes if each.has_died]
    for job in plan.jobs:
        found = [*_settled(job), *_failure_is_justified(job, profile, deaths)]
        if not profile.others:  # A process that alone is cut off from the store cannot be told from a dead one.
            found += _runs_once(job)
        if not (profile.others or profile.outages):
            found += _starts_promptly_and_in_order(job, plan.jobs, processes, deaths)
        yield from (f"{text}: {job}" for text in found)
    yield from _concurrency(plan.jobs)
    yield from _options_hold(plan, processes)


def _planned_attempts(job):
    """Return how many attempts a job needs without faults, and whether it then fails."""
    if job.action in ("return", "snooze"):
        return 1, False
    if job.action == "kill":
        return max(ISOLATED_ATTEMPT, job.type.retries + 1), True
    limit = 1 if job.action == "give up" else job.type.retries + 1
    return min(job.failures + 1, limit), job.failures >= limit


def _settled(job):
    """An accepted job succeeds or is kept as failed, within its retries. A rejected one never runs."""
    is_stored = job.attempts or (job.id is not None and not job.unique)
    if is_stored and job.failure is None and not any(each.outcome == "ok" for each in job.attempts):
        yield "lost"
    if job.is_rejected and job.attempts:
        yield "ran although it was rejected"
    if any(each.number > (1 if job.action == "kill" else _planned_attempts(job)[0]) for each in job.attempts):
        yield "counted too many failures"


def _failure_is_justified(job, profile, deaths):
    """A job fails for its own errors, which the store names, or for dying in isolation with no retry left."""
    if job.failure is None:
        return
    attempts, must_fail = _planned_attempts(job)
    failures = max((each.number for each in job.attempts), default=0)
    if not job.failure.crashed:
        if not (must_fail and failures == attempts):
            yield f"failed with retries left ({job.failure})"
        elif ERRORS[job.action] not in job.failure.error:
            yield f"does not name its error ({job.failure})"
    elif job.action != "kill" and not profile.deaths:
        yield "failed for the crashes of another job"
    elif not profile.others:
        crashes = sum(job.enqueued <= each + TICK for each in deaths)
        if crashes < ISOLATED_ATTEMPT or crashes + failures <= job.type.retries:
            yield f"failed after at most {crashes} crashes"


def _runs_once(job):
    """An attempt is aborted or repeated only if its process died before it could write the result."""

    def may_be_lost(attempt):
        return attempt.process.has_died and (attempt.end == inf or attempt.process.seen < attempt.end + WRITE_WITHIN)

    for each in job.attempts:
        if each.outcome not in ("ok", "Retry", *ERRORS.values()) and not may_be_lost(each):
            yield "was aborted"
    for earlier, later in pairwise(job.attempts):
        is_retry = earlier.outcome in ERRORS.values() and later.number == earlier.number + 1
        if not (is_retry or ((earlier.outcome == "Retry" or may_be_lost(earlier)) and later.number == earlier.number)):
            yield "was repeated"
        elif later.start < min(earlier.end, earlier.process.seen):
            yield "ran twice at once"
    if job.action == "kill" and len(job.attempts) > _planned_attempts(job)[0]:
        yield "killed too many processes"


def _starts_promptly_and_in_order(job, jobs, processes, deaths):
    """A due job takes any free slot, whatever other types and dead processes do, and no less urgent one does.

    It may also wait for its lock key and for a place under its global limit, which a dead process keeps for a while.
    """
    if job.id is None or not job.attempts:
        return
    start = job.attempts[0].start
    holders = [each for other in jobs if job.lock and other.lock == job.lock for each in other.attempts]
    ready = max([job.due, *(_end(each) for each in holders if each.start < start)])
    earliest = job.enqueued - (RESCUE_WITHIN if job.lock or job.type.limit else TICK)
    if start - ready < START_WITHIN or any(earliest <= each <= start for each in deaths):
        return  # A process may have died between its claim and the start.
    rivals = [each for each in jobs if each.type == job.type and each.attempts]
    everywhere = [each for rival in rivals for each in rival.attempts]
    for process in processes:
        own = [each for each in everywhere if each.process is process]
        competing = everywhere if job.type.limit else own
        begin, end = max(ready, process.ready), min(start, process.stopping, process.seen)
        for since in (begin, *(each.end for each in competing if each.end > begin)):
            times = since, *(each.start for each in competing if since < each.start < since + START_WITHIN)
            is_free = all(_running(own, time) < process.concurrency[job.type.name] for time in times)
            is_free &= all(_running(everywhere, time) < (job.type.limit or inf) for time in times)
            if is_free and since + START_WITHIN < end:
                yield f"waited although {process.name} had a free slot from {since:.2f}"
                return
    for rival in rivals:
        is_behind = (rival.priority, -(rival.enqueued + rival.delay)) < (job.priority, -job.due)
        if is_behind and ready + WRITE_WITHIN < rival.attempts[0].start < start - WRITE_WITHIN:
            yield f"was overtaken by job {rival.number}"


def _end(attempt):
    return min(attempt.end, attempt.process.seen) if attempt.process.has_died else attempt.end


def _running(attempts, time):
    return sum(each.start <= time < each.end for each in attempts)


def _concurrency(jobs):
    attempts = [each for job in jobs for each in job.attempts]
    for each in attempts:
        own = [other for other in attempts if other.process is each.process and other.job.type == each.job.type]
        if _running(own, each.start) > each.process.concurrency[each.job.type.name]:
            yield f"{each.process.name} exceeded the concurrency of {each.job.type.name} at {each.start:.2f}"


def _options_hold(plan, processes):
    profile = plan.profile
    periods = [(each.seen, each.seen + TICK) for each in processes if each.has_died]
    periods += [(each.stopping, each.seen + TICK) for each in processes]
    periods += [(0, DURATION + RECOVERY)] * bool(profile.outages or profile.others)
    silences = {each: _silences(each) for each in processes}

    def is_disturbed(start, end):
        return any(since <= end + WRITE_WITHIN and start <= until for since, until in periods)

    def run_of(each):
        dead_from = min(
            (since + SILENCE for since, until in silences[each.process] if each.start <= until), default=inf
        )
        snoozed = SNOOZE if each.outcome == "Retry" else None
        return _options.Run(each.start, _end(each), each.job_id, each.number, snoozed, dead_from)

    def enqueue_of(job):
        call = str(job), job.type.name, job.enqueued, job.accepted, job.id, [*map(run_of, job.attempts)]
        batch = "" if job.batch is None else f"of job {job.batch}"
        return _options.Enqueue(*call, job.failure is not None, job.lock, job.unique, job.delay, batch, job.number)

    limits = {each.name: each.limit for each in plan.types if each.limit}
    return _options.violations([*map(enqueue_of, plan.jobs)], limits, is_disturbed)


def _silences(process):
    """Return the periods of over `SILENCE` in which the heartbeats of a process may not have reached the store."""
    periods = []
    for since, until in pairwise([*process.contacts, process.seen]):
        if until - since > 2:
            since = periods.pop()[0] if periods and since <= periods[-1][1] else since
            periods.append((since, until + RECOVERY))
    return [(since, until) for since, until in periods if until - since > SILENCE]
