"""The checker of the options of an `App`'s jobs. The rules are those of the model."""

from math import inf

from tests.acceptance._contention import Contention
from tests.acceptance._events import APP_JOBS, LIMITED_JOB, SNOOZE, Claimed, Completed, Controlled, DeadLetter
from tests.acceptance._excuses import Excuses
from tests.acceptance._limits import highest_limit
from tests.actors.app.model import _controls, _options

ROUNDING = 1e-5
"""The error in seconds of adding up times since the epoch."""


def options(history):
    """Lock keys, unique keys, both limits, start times, batches, cancels and pauses hold over all processes."""
    excuses = Excuses(history)
    enqueues = [*_enqueues(history, excuses)]
    yield from _options.violations(enqueues, excuses.is_disturbed, history.slack)
    yield from _controls.violations(enqueues, [*_bans(history)], excuses.is_disturbed, history.slack)
    yield from _rate_limit(history)


def _rate_limit(history):
    """No second of the store's clock has more claims than the limit, and every start had a claim."""
    for claimed in history.all(Claimed):
        limit = max(each.config.starts_per_second or 0 for each in history.processes.values())
        for first, last in zip(claimed.times, claimed.times[limit:], strict=False):
            if last - first < 1 - ROUNDING:
                yield f"{LIMITED_JOB} had {limit + 1} claims within {last - first:.4f} s, from {first} by the store"
        starts = sum(each.work.target == LIMITED_JOB for each in history.executions)
        if starts > len(claimed.times):
            yield f"{LIMITED_JOB} started {starts} times, but the store has only {len(claimed.times)} claims"


def _enqueues(history, excuses):
    failed, contention, times = {each.id for each in history.all(DeadLetter)}, Contention(history), {}

    def run_of(each):
        snoozed = SNOOZE if each.outcome == "Retry" else None
        limit = highest_limit(history, each.work.target, each.process, _earliest_claim(history, each), each.start)
        return _options.Run(each.start, each.end, each.job_id, each.attempt, snoozed, excuses.dead_from(each), limit)

    for call, *repeats in filter(None, history.calls_of.values()):
        work = call.work
        if work.target in APP_JOBS and not repeats:  # A repeated job enqueues its follow-up again.
            runs = [run_of(each) for each in history.executions_of.get(work.id, ())]
            batch, _, position = work.id.partition("+")
            fields = {"delay": work.after, "batch": batch if work.batch else "", "position": int(position or 0)}
            if work.at:  # Each is converted from a whole second, with an error of microseconds.
                fields["at"] = next((each for each in times if abs(each - work.at) < 0.5), work.at)
                times[fields["at"]] = None
            yield _options.Enqueue(
                *(work.id, work.target, call.start, call.end, call.reply, runs, work.id in failed),
                *(work.lock, work.unique),
                transaction=work.transaction,
                is_cancelled=call.reply in history.cancels_of,
                loses_key_at=contention.loses_key_at(call),
                may_be_extra=bool(runs) and contention.may_be_extra(call),
                may_repeat=bool(work.block) and _was_claimed_during_block(history, call),
                **fields,
            )


def _earliest_claim(history, execution):
    usual = execution.start - _options.CLAIM_WITHIN
    return usual - history.slack(usual, execution.start)


def _was_claimed_during_block(history, call):
    """Return whether a worker may have claimed the job that `call` names before the call's Django block ended."""
    end = next((each.time for each in history.all(Completed) if each.id == call.work.block), inf)
    return any(each.job_id == call.reply and _earliest_claim(history, each) < end for each in history.executions)


def _bans(history):
    for each in history.all(Controlled):
        if each.kind == "cancel" and each.reply:
            yield _controls.Ban("cancelled", each.job_id, each.time, inf)
    for target in APP_JOBS:
        for pause, resume in history.pauses(target):
            yield _controls.Ban("paused", target, pause.time, resume.since)
