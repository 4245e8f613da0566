"""The rules of `lock=`, `unique=`, `global_concurrency=`, `at=`, `enqueue_many` and `Retry(counts=False)`.

The model and the acceptance suite both describe a history with the records here. Each has its own rules for lost jobs
and for waits, which find a key that stays held and a limit that is not reached.
"""

from collections import defaultdict
from itertools import combinations, pairwise, permutations
from math import inf

import attrs

CLAIM_WITHIN = 1.0
"""Seconds from a claim to the start of its attempt, unless something disturbs it."""
CLOCK_ERROR = 0.02
STORE_TIMEOUT = 5.0


@attrs.frozen(eq=False)
class Run:
    """One attempt."""

    start: float
    end: float
    job_id: str
    number: int
    """Its `JobAttempt.attempt`."""
    snoozed: float | None = None
    """The `after` of the `Retry(counts=False)` that it raised."""
    dead_from: float = inf
    """When its worker could first be taken for dead, and so lose the job, its key and its place under a limit."""
    limit: float = inf
    """The highest `global_concurrency` that can have applied to its claim."""

    @property
    def is_stale(self):
        """Whether its claim may have been taken away before it began."""
        return self.dead_from <= self.start

    def is_owner_at(self, time):
        return self.start <= time < min(self.end, self.dead_from)


@attrs.frozen(eq=False)
class Enqueue:
    """One call of `enqueue`, or one element of `enqueue_many`, with the attempts that received its arguments."""

    name: str
    type: str
    start: float
    end: float
    id: str | None
    """None unless the call succeeded."""
    runs: list[Run]
    has_failed: bool = False
    """Whether it is stored as a failed job. Crashes can cause that before any attempt begins."""
    lock: str = ""
    unique: str = ""
    delay: float = 0.0
    """Seconds from a moment of the call to its due time."""
    batch: str = ""
    position: int = 0
    at: float = -inf
    """Its `at`, which no latency changes. Two calls with the same `at` have exactly the same value."""
    transaction: str = ""
    """The application's transaction. The call then ends with that."""
    is_cancelled: bool = False
    """Whether the job that it names may have been cancelled."""
    loses_key_at: float = inf
    """When a transaction could first make its waiting job give up the unique key."""
    may_be_extra: bool = False
    """Whether it met an uncommitted call with its unique key, and so may have stored a second job."""
    may_repeat: bool = False
    """Whether the job that it names was claimed before the end of its Django block, which then enqueues it again."""

    @property
    def earliest_due(self):
        return max(self.at, self.start + self.delay)

    @property
    def latest_due(self):
        return max(self.at, self.end + self.delay)


def violations(enqueues, is_disturbed, slack=lambda start, end: 0):
    """Yield a line for each violation.

    `is_disturbed` says whether a fault or a shutdown had an effect between two times, and `slack` by how many seconds
    the machine may have delayed a step between them.
    """
    enqueues = [part for each in enqueues for part in _split_repeated_call(each, is_disturbed)]
    for key, jobs in _grouped(enqueues, lambda each: each.lock).items():
        yield from _at_most(lambda run: 1, jobs, f"the lock key {key!r}")
        yield from _lock_order(jobs)
    for name, jobs in _grouped(enqueues, lambda each: each.type).items():
        yield from _at_most(lambda run: run.limit, jobs, f"the limit of {name}")
    for calls in _grouped(enqueues, lambda each: each.unique and (each.type, each.unique)).values():
        yield from _unique(calls, is_disturbed, slack)
    for calls in _grouped(enqueues, lambda each: each.batch).values():
        yield from _all_or_none(calls)
    for each in enqueues:
        yield from _attempts(each, is_disturbed)


def _split_repeated_call(call, is_disturbed):
    """Return a call as two if one of its requests found a duplicate, and another stored a job.

    Either its first request timed out and arrived after its second, or its Django block has repeated it.
    """
    has_both = call.unique and call.id and call.runs and call.runs[0].job_id != call.id
    has_timed_out = call.end - call.start > STORE_TIMEOUT - CLOCK_ERROR
    if has_both and (call.may_repeat or (has_timed_out and is_disturbed(call.start, call.end))):
        return [attrs.evolve(call, runs=[], has_failed=False), attrs.evolve(call, id=None, end=inf)]
    return [call]


def _grouped(items, key):
    groups = defaultdict(list)
    for each in filter(key, items):
        groups[key(each)].append(each)
    return groups


def _at_most(limit_of, jobs, what):
    runs = [(job, run) for job in jobs for run in job.runs]
    for job, run in (each for each in runs if limit_of(each[1]) < inf):
        others = [other.name for other, each in runs if each is not run and each.is_owner_at(run.start)]
        if run.is_owner_at(run.start) and len(others) >= limit_of(run):
            yield f"{job.name} started beside {', '.join(others)}, which {what} forbids"


def _lock_order(jobs):
    """Jobs get a key in the order in which they became due, and keep it until their last attempt."""
    starts = {job: times for job in jobs if (times := [run.start for run in job.runs if not run.is_stale])}
    for first, second in permutations(starts, 2):
        if any(starts[first][0] < each < starts[first][-1] for each in starts[second]):
            yield f"{second.name} took the lock key between two attempts of {first.name}"
        elif starts[second][0] < starts[first][0] and _is_due_before(first, second):
            yield f"{second.name} got the lock key before {first.name}, which was due earlier"


def _is_due_before(first, second):
    """Ties are in the order of the enqueues."""
    is_tie = first.at == second.at and not (first.delay or second.delay)
    if is_tie and first.batch and first.batch == second.batch:
        return first.position < second.position
    if is_tie and first.transaction and first.transaction == second.transaction:
        return first.start < second.start
    if first.id is None:
        return False
    return first.end < second.start if is_tie else first.latest_due + CLOCK_ERROR < second.earliest_due


def _unique(calls, is_disturbed, slack):
    """Each call is followed by an attempt of the job that it names, and only one such job waits at a time."""
    jobs = {each.runs[0].job_id: each for each in calls if each.runs}
    returns = _grouped(calls, lambda each: each.id)
    for id, same in returns.items():
        starts = [run.start for run in jobs[id].runs] if id in jobs else []
        if same[0].is_cancelled or (not starts and any(each.has_failed and not each.runs for each in calls)):
            continue
        for call in same:
            if not any(call.start <= each for each in starts):
                yield f"no attempt of {id} with the unique key started after {call.name} was enqueued"
    for pair in combinations([id for id in jobs if id in returns], 2):
        stored = max(min(each.end for each in returns[id]) for id in pair)
        margin = CLAIM_WITHIN + slack(stored, stored + 2 * CLAIM_WITHIN)
        orders = permutations(map(jobs.get, pair))
        if any(one.may_be_extra and other.start < one.end for one, other in orders):
            continue
        # A claim clears the key, even if a fault then keeps its attempt from starting.
        if all(
            stored + margin < job.runs[0].start
            and stored < job.loses_key_at
            and not (job.earliest_due <= stored and is_disturbed(job.earliest_due, stored + margin))
            for job in map(jobs.get, pair)
        ):
            yield f"{jobs[pair[0]].name} and {jobs[pair[1]].name} both waited with one unique key"


def _all_or_none(calls):
    is_stored = any(each.id or each.runs or each.has_failed for each in calls)
    missing = [each.name for each in calls if not (each.runs or each.has_failed or each.unique or each.is_cancelled)]
    if is_stored and missing:
        yield f"enqueue_many stored only part of the batch {calls[0].batch}, without {', '.join(missing)}"


def _attempts(job, is_disturbed):
    for run in job.runs:
        if job.id not in (None, run.job_id):
            yield f"{job.name} ran as {run.job_id}, but its enqueue returned {job.id}"
        if run.start < job.earliest_due - CLOCK_ERROR:
            yield f"{job.name} started {job.earliest_due - run.start:.2f} s before it was due"
    for earlier, later in pairwise(job.runs):
        if earlier.snoozed is not None and not (earlier.is_stale or later.is_stale):
            if later.number != earlier.number:
                yield f"{job.name} used an attempt for Retry(counts=False)"
            if later.start < earlier.end + earlier.snoozed - CLOCK_ERROR and not is_disturbed(earlier.end, later.start):
                yield f"{job.name} ran again before the `after` of its Retry"
