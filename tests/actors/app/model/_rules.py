"""The rules that a run must keep. Each yields one line per violation."""

from itertools import islice, pairwise
from math import inf

from . import _controls, _options
from ._plan import DURATION, MAX_BACKOFF, SNOOZE

TICK = 0.5
"""The seconds to which a process's death is known."""
WRITE_WITHIN = 1.0
START_WITHIN = 2.0
ISOLATED_ATTEMPT = 3
HEARTBEAT = 5.0
"""Seconds for which the lower limit of a worker that has stopped can still apply."""
SILENCE = 15.0
"""Seconds without contact after which a process can be taken for dead: the TTL, less one heartbeat."""
RECOVERY = 8.0
"""Seconds after a fault in which a call can still time out and wait for its next retry."""
FAILOVER = 30.0
"""Seconds in which a process takes the jobs of a dead one, from its own start at the earliest."""
RESCUE_WITHIN = 90.0
"""Seconds for which a dead process can keep keys and places, if a deploy replaces the process that would rescue."""
ERRORS = {"raise": "ValueError", "exit": "SystemExit", "give up": "DoNotRetry"}


def violations(plan, processes):
    """Apply the rules that hold under the plan's profile."""
    profile, deaths = plan.profile, [each.seen for each in processes if each.has_died]
    for job in plan.jobs:
        cancelled = min((each.start for each in _cancels(job, plan)), default=inf)
        found = [*_settled(job, cancelled), *_failure_is_justified(job, profile, deaths)]
        if not profile.others:  # A process that alone is cut off from the store cannot be told from a dead one.
            found += _runs_once(job, cancelled)
        if not (profile.others or profile.outages):
            found += _starts_promptly_and_in_order(job, plan, processes, deaths)
            found += _restarts_in_order(job, plan, processes, deaths)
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


def _settled(job, cancelled):
    """An accepted job succeeds, is cancelled or is kept as failed, within its retries. A rejected one never runs."""
    is_stored = job.attempts or (job.id is not None and not job.unique)
    if (
        is_stored
        and cancelled == inf
        and job.failure is None
        and not any(each.outcome == "ok" for each in job.attempts)
    ):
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


def _runs_once(job, cancelled):
    """An attempt is aborted or repeated only if its process died before it could write the result."""

    def may_be_lost(attempt):
        return attempt.process.has_died and (attempt.end == inf or attempt.process.seen < attempt.end + WRITE_WITHIN)

    for each in job.attempts:
        if each.outcome not in ("ok", "Retry", *ERRORS.values()) and not (may_be_lost(each) or cancelled <= each.end):
            yield "was aborted"
    for earlier, later in pairwise(job.attempts):
        is_retry = earlier.outcome in ERRORS.values() and later.number == earlier.number + 1
        if not (is_retry or ((earlier.outcome == "Retry" or may_be_lost(earlier)) and later.number == earlier.number)):
            yield "was repeated"
        elif later.start < min(earlier.end, earlier.process.seen):
            yield "ran twice at once"
    if job.action == "kill" and len(job.attempts) > _planned_attempts(job)[0]:
        yield "killed too many processes"


def _starts_promptly_and_in_order(job, plan, processes, deaths):
    """A due attempt takes any free slot, whatever other types and dead processes do, and no less urgent one does.

    It may also wait for the end of a pause, and for its lock key and a place under its global limit, which a dead
    process keeps for a while.
    """
    if job.id is None or not job.attempts:
        return
    rivals = [each for each in plan.jobs if each.type == job.type and each.attempts]
    needs_room = job.lock or any(each.limits[job.type.name] for each in processes)
    for earlier, attempt in pairwise([None, *job.attempts]):
        ready, start = _ready(job, earlier, plan), attempt.start
        earliest = job.enqueued - (RESCUE_WITHIN if needs_room else TICK)
        if start - ready < START_WITHIN or any(earliest <= each <= start for each in deaths):
            continue  # A process may have died between its claim and the start.
        yield from islice(_free_slots(job.type, ready, start, plan, processes), 1)
        for rival in rivals if earlier is None else ():
            is_behind = (rival.priority, -rival.earliest_due) < (job.priority, -job.due)
            if is_behind and ready + WRITE_WITHIN < rival.attempts[0].start < start - WRITE_WITHIN:
                yield f"was overtaken by job {rival.number}"


def _restarts_in_order(job, plan, processes, deaths):
    """After a crash, however often repeated, no less urgent job takes the place under a limit that a job waits for."""
    rivals = [each for each in plan.jobs if each.type == job.type and each.attempts]
    for earlier, later in pairwise(job.attempts):
        if earlier.outcome != "interrupted":
            continue
        crashes = [each for each in deaths if job.enqueued <= each + TICK and each <= later.start]
        starts = [each.ready for each in processes if each.ready <= later.start]
        rescued = max(crashes + starts) + FAILOVER
        ready = rescued + 2 ** (len(crashes) - 2) + START_WITHIN  # From the second crash, the delay doubles.
        for rival in rivals:
            first, is_behind = rival.attempts[0], (rival.priority, -rival.earliest_due) < (job.priority, -ready)
            if is_behind and ready < first.start < later.start - WRITE_WITHIN and not _isolates(first, plan):
                yield f"was overtaken by job {rival.number} after {len(crashes)} crashes"
                return


def _isolates(attempt, plan):
    """Return whether the process of `attempt` may have been running the one isolated job that it allows."""
    return any(
        each.process is attempt.process and each.start - WRITE_WITHIN <= attempt.start <= each.end + WRITE_WITHIN
        for job in plan.jobs
        for earlier, each in pairwise(job.attempts)
        if any(other.outcome == "interrupted" and other.start <= earlier.start for other in job.attempts)
    )


def _ready(job, earlier, plan):
    """Return when the attempt after `earlier` was due and had its lock key."""
    if earlier is not None:
        return _end(earlier) + (SNOOZE if earlier.outcome == "Retry" else MAX_BACKOFF * 1.2)  # The backoff has jitter.
    start, others = job.attempts[0].start, [each for each in plan.jobs if job.lock and each.lock == job.lock]
    ends = [_end(each) for other in others for each in other.attempts if each.start < start]
    cancels = [each for other in others for each in _cancels(other, plan) if each.start < start]
    return max([job.due, *ends, *(min(each.end, each.start + WRITE_WITHIN) for each in cancels)])


def _free_slots(job_type, ready, start, plan, processes):
    """Yield a line for each time between `ready` and `start` from which a process could have started an attempt."""
    everywhere = [each for job in plan.jobs if job.type == job_type for each in job.attempts]
    pauses = [(each.pause.start, each.resume.end) for each in plan.pauses if each.type == job_type]
    changes = [
        *(each.end for each in everywhere),
        *(end for _, end in pauses),
        *(p.seen + HEARTBEAT + 2 * TICK for p in processes),
    ]
    for process in processes:
        own = [each for each in everywhere if each.process is process]
        begin, end = max(ready, process.ready), min(start, process.stopping, process.seen)
        for since in (each for each in (begin, *changes) if begin <= each < end - START_WITHIN):
            until = since + START_WITHIN
            times = since, *(each.start for each in everywhere if since < each.start < until)
            limit = min(_limits(job_type, processes, since - HEARTBEAT, until))
            is_free = all(_running(own, time) < process.concurrency[job_type.name] for time in times)
            is_free &= all(_running(everywhere, time) < limit for time in times)
            if is_free and not any(paused <= until and since < resumed for paused, resumed in pauses):
                yield f"waited although {process.name} had a free slot from {since:.2f}"


def _limits(job_type, processes, start, end):
    """Return the `global_concurrency` of each process that was alive between two times."""
    alive = (each for each in processes if each.launched <= end and start <= each.seen + TICK)
    return {each.limits[job_type.name] or inf for each in alive}


def _cancels(job, plan):
    """Return the calls that have cancelled the stored job that `job` names, or may have."""
    ids = {job.id, *(each.job_id for each in job.attempts)}
    calls = (each.cancel for each in plan.jobs if each.cancel and each.id in ids)
    return [each for each in calls if each.start < inf and each.result is not False]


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
        # A fault can separate a claim from its start.
        claimed = 0 if is_disturbed(each.start, each.start) else each.start - _options.CLAIM_WITHIN
        limit = max(_limits(each.job.type, processes, claimed, each.start))
        return _options.Run(each.start, _end(each), each.job_id, each.number, snoozed, dead_from, limit)

    def enqueue_of(job):
        call = str(job), job.type.name, job.enqueued, job.accepted, job.id, [*map(run_of, job.attempts)]
        batch = "" if job.batch is None else f"of job {job.batch}"
        options = job.lock, job.unique, job.delay, batch, job.number, max(job.not_before or 0, 0)
        return _options.Enqueue(*call, job.failure is not None, *options, is_cancelled=bool(_cancels(job, plan)))

    enqueues = [*map(enqueue_of, plan.jobs)]
    bans = [_controls.Ban("paused", each.type.name, each.pause.end, each.resume.start) for each in plan.pauses]
    bans += [_controls.Ban("cancelled", j.id, j.cancel.end, inf) for j in plan.jobs if j.cancel and j.cancel.result]
    return [*_options.violations(enqueues, is_disturbed), *_controls.violations(enqueues, bans, is_disturbed)]


def _silences(process):
    """Return the periods of over `SILENCE` in which the heartbeats of a process may not have reached the store."""
    periods = []
    for since, until in pairwise([*process.contacts, process.seen]):
        if until - since > 2:
            since = periods.pop()[0] if periods and since <= periods[-1][1] else since
            periods.append((since, until + RECOVERY))
    return [(since, until) for since, until in periods if until - since > SILENCE]
