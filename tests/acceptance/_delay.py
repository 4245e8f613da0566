"""The bounded delay checker."""

from bisect import bisect_right
from collections import defaultdict
from itertools import groupby, pairwise
from math import ceil, floor, inf

from tests.acceptance._contention import HOLD, Contention
from tests.acceptance._events import (
    APP_JOBS,
    CONCURRENCY,
    GLOBAL_CONCURRENCY,
    LIMITED_JOB,
    PLANNED_FAILURE,
    SMALL_JOB,
    SNOOZE,
)
from tests.acceptance._excuses import COMMIT_WITHIN, RECOVERY, START_WITHIN, Excuses
from tests.acceptance._limits import lowest_limit

STEP = 0.1
"""The resolution in seconds at which free slots are sampled."""
STORED_MESSAGES_PER_TYPE = 512
FIRST_BACKOFF = 1.2
MAX_SKIPPED_STARTS = 8
"""For each worker, the starts under a rate limit that can go unused when another takes over."""


def delay(history):
    """Ready work starts within 2 s of a free slot, overtaking is bounded, and repeating reminders do not drift."""
    excuses = Excuses(history)
    slots, contention = _Slots(history, excuses), Contention(history)
    for work, caller, ready, end, what in _waits(history, excuses):
        if end - ready > START_WITHIN:
            holds = [each for each in excuses.holds(work, caller) if ready <= each.catches]
            for free, stop in slots.free_periods(work, caller, holds, ready, end):
                start, responsive = free, 0
                if work.unique and not caller:  # Transactions can join the job until a claim frees its key.
                    first, freed = history.executions_of[work.id][0], free + HOLD + START_WITHIN
                    freed += min(history.slack(free, freed), START_WITHIN)
                    start = max(free, contention.held_until(first.job_id, freed))
                    responsive = history.responsive_seconds(first.process, start, stop) if start > free else 0
                if responsive > 2 * START_WITHIN or stop - start > START_WITHIN + history.slack(start, stop):
                    yield f"{work.id} waited {stop - start:.1f} s for {what} without a reason, from {history.at(start)}"
                    break
    yield from _overtaking(history, excuses)
    yield from _priorities(history, excuses)


def _waits(history, excuses):
    """Yield the work, the waiting caller if any, the start and end of each wait, and what it was for."""
    for call in history.calls:
        work = call.work
        is_bounded = work.role == "host" or "capacity" not in call.process.config.channel_settings
        # `availability` judges the other outcomes, and `transactions` the calls in those.
        if call.outcome == "ok" and is_bounded and work.target != SMALL_JOB and not work.transaction:
            yield work, call.process, call.start, call.end, "its reply"
    for work, call in history.accepted_jobs():
        due = max(call.end + work.after, work.at)
        yield from _first_starts(history, excuses, work, max(due, _key_is_free(history, work)))
        yield from _retries(history, work)
    for call in history.accepted("transfer"):
        credit = call.work.derive("credit", "Account", call.work.to)
        if history.executions_of.get(credit.id):  # `safety` reports a lost one.
            yield from _first_starts(history, excuses, credit, call.end)
    oldest_release = min((each.config.release for each in history.processes.values()), default=1)
    for call in history.accepted("remind"):
        work = call.work
        if work.percent != 100 and oldest_release == 1:  # That release refuses it, and the retries are not visible.
            continue
        due = history.executions_of[f"{work.id}/schedule"][-1].start + work.after
        yield from _first_starts(history, excuses, work, max(due, call.end))
        executions = history.executions_of.get(work.id, ())
        for earlier, later in pairwise(executions):
            if work.every and earlier.outcome == "ok" and not excuses.is_interrupted(earlier):
                tick = due + work.every * (floor((earlier.end - due + STEP) / work.every) + 1)
                yield work, None, tick, later.start, "its next tick"


def _key_is_free(history, work):
    """Return when the last attempt with the lock key of `work` ended, or a cancel freed it, before its first one."""
    if not (work.lock and (own := history.executions_of.get(work.id))):
        return -inf
    ends = (each.end for each in history.executions if each.work.lock == work.lock and each.start < own[0].start)
    others = (each.reply for each in history.calls if each.work.lock == work.lock)
    cancels = (each.time for id in others for each in history.cancels_of.get(id, ()) if each.since < own[0].start)
    return max([*ends, *cancels], default=-inf)


def _retries(history, work):
    """Yield the waits of a job of the `App` after each snooze, and after its first error."""
    executions = history.executions_of.get(work.id, ()) if work.target in APP_JOBS else ()
    for earlier, later in pairwise(executions):
        if earlier.outcome == "Retry" or (earlier.outcome == PLANNED_FAILURE and earlier.attempt == 1):
            due = earlier.end + (SNOOZE if earlier.outcome == "Retry" else FIRST_BACKOFF)
            yield work, None, due, later.start, "its next attempt"


def _first_starts(history, excuses, work, ready):
    """Yield the waits for the first start, and for the one after a first crash. Later ones may be isolated."""
    first, second, *_ = *history.executions_of.get(work.id, ()), None, None
    if first is not None:  # `safety` reports work that never starts.
        yield work, None, ready, first.start, "its start"
    if second is not None and work.is_healthy and first.outcome == "interrupted" and excuses.is_interrupted(first):
        yield work, None, first.start, second.start - FIRST_BACKOFF, "its restart"


class _Slots:
    """Which processes could have started work at a given time."""

    def __init__(self, history, excuses):
        self._history = history
        self._disruptions = excuses.faults + excuses.blocks
        self._starts, self._ends = defaultdict(list), defaultdict(list)
        for each in history.executions:
            work = each.work
            groups = [(work.target, work.key)] if work.role == "host" or work.target in GLOBAL_CONCURRENCY else []
            for group in groups + ([(each.process, work.target)] if work.is_stored else []):
                self._starts[group].append(each.start)
                self._ends[group].append(each.end)
        for times in *self._starts.values(), *self._ends.values():
            times.sort()

    def free_periods(self, work, caller, holds, start, end):
        """Yield the periods between two times in which nothing explains why `work` waits."""

        def is_free(step):
            time = step * STEP
            if any(each.start <= time <= each.until for each in holds):
                return False
            if work.role == "host" and self._running((work.target, work.key), time):
                return False
            if not caller and self._running((work.target, ""), time) >= lowest_limit(self._history, work.target, time):
                return False
            if not caller and self._may_wait_for_rate(work, time):
                return False
            if not caller and any(pause.since <= time <= resume.time for pause, resume in pauses):
                return False
            return caller is not None or any(self._has_slot(each, work, time) for each in processes)

        pauses = self._history.pauses(work.target)
        processes = [each for each in self._history.processes.values() if work.role in each.config.roles]
        if work.role == "worker" and caller is None:
            own = [each for each in self._history.executions_of[work.id] if each.start < end]
            start = max([start, *(each.end for each in own)])
        for free, steps in groupby(range(ceil(start / STEP), floor(end / STEP) + 1), is_free):
            if free:
                period = list(steps)
                yield period[0] * STEP, period[-1] * STEP

    def _may_wait_for_rate(self, work, time):
        """Return whether a job with a rate limit has started so recently that a worker need not have asked again."""
        processes = self._history.processes.values()
        rate = max(each.config.starts_per_second or 0 for each in processes)
        if work.target != LIMITED_JOB or not rate:
            return False
        starts, longest_wait = self._starts[work.target, ""], MAX_SKIPPED_STARTS * len(processes) / rate
        return bisect_right(starts, time) > bisect_right(starts, time - longest_wait)

    def _running(self, group, time):
        return bisect_right(self._starts[group], time) - bisect_right(self._ends[group], time)

    def _has_slot(self, process, work, time):
        return (
            process.ready <= time < min(process.terminated, process.exited)
            and not process.config.script
            and work.target not in process.config.unserved
            and self._running((process, work.target), time) < CONCURRENCY.get(work.target, STORED_MESSAGES_PER_TYPE)
            and not any(
                each.process == process.name
                and each.affects(work)
                and each.start <= time <= each.end + (0 if each.kind == "block" else RECOVERY)
                for each in self._disruptions
            )
        )


def _overtaking(history, excuses):
    """In fair queuing, a producer gets a turn in each round, and a round is no longer than the backlog."""
    queues = defaultdict(list)
    for call in history.accepted("job"):
        if call.work.target not in APP_JOBS and (executions := history.executions_of.get(call.work.id)):
            queues[call.work.target].append((call, executions[0]))
    for target, jobs in queues.items():
        puts, starts = sorted(call.end for call, _ in jobs), sorted(first.start for _, first in jobs)
        for call, first in jobs:
            if first.start - call.end <= START_WITHIN or any(
                call.end <= each.catches and each.start < first.start for each in excuses.holds(call.work)
            ):
                continue
            passed = [(put, run) for put, run in jobs if call.end < run.start < first.start]
            later = sum(put.start > call.end and run.process is first.process for put, run in passed)
            rounds = 1 + sum(_producer(put) == _producer(call) for put, _ in jobs if _waits_ahead(put, call, history))
            times = [call.end, *(time for time in puts if call.end < time < first.start)]
            backlog = max(bisect_right(puts, time) - bisect_right(starts, time) for time in times)
            if later > (rounds + 1) * (backlog + 2 * CONCURRENCY[target]):
                yield f"{call.work.id} was overtaken by {later} later jobs, with at most {backlog} waiting"


def _priorities(history, excuses):
    """Over all processes, the calls of one job of an `App` start by priority, and then in the order of enqueues."""
    accepted = (each for each in history.accepted("job") if each.work.target in APP_JOBS)
    jobs = [
        (each, history.executions_of[each.work.id][0].start)
        for each in accepted
        if history.executions_of.get(each.work.id)
    ]
    for call, start in jobs:
        if call.work.lock or call.work.after or call.work.at or (call.work.unique and call.reply in history.holders_of):
            continue
        work, margin = call.work, COMMIT_WITHIN + history.slack(call.end, start)
        if start - call.end < 2 * margin or any(call.end <= h.catches and h.start < start for h in excuses.holds(work)):
            continue
        for other, other_start in jobs:
            is_behind = (other.work.priority, -other.start) < (work.priority, -call.end)
            if is_behind and other.work.target == work.target and call.end + margin < other_start < start - margin:
                yield f"{work.id} was overtaken by {other.work.id}, which is less urgent, at {history.at(other_start)}"
                break


def _producer(call):
    return call.work.id if call.work.new_producer else call.process.name


def _waits_ahead(other, call, history):
    started = min((each.start for each in history.executions_of[other.work.id]), default=inf)
    return other.start < call.start < started
