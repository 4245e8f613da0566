"""The checker of the options of an `App`'s jobs. The rules are those of the model."""

from __future__ import annotations

from tests.acceptance._events import APP_JOBS, GLOBAL_CONCURRENCY, SNOOZE, DeadLetter
from tests.acceptance._excuses import Excuses
from tests.actors.app.model._options import Enqueue, Run, violations


def options(history):
    """Lock keys, unique keys, global limits, start times and batches hold over all processes."""
    excuses, failed = Excuses(history), {each.id for each in history.all(DeadLetter)}

    def run_of(each):
        snoozed = SNOOZE if each.outcome == "Retry" else None
        return Run(each.start, each.end, each.job_id, each.attempt, snoozed, excuses.dead_from(each))

    enqueues = []
    for call, *repeats in filter(None, history.calls_of.values()):
        work = call.work
        if work.target in APP_JOBS and not repeats:  # A repeated job enqueues its follow-up again.
            runs = [run_of(each) for each in history.executions_of.get(work.id, ())]
            batch, _, position = work.id.partition("+")
            fields = work.lock, work.unique, work.after, batch if work.batch else "", int(position or 0)
            enqueues.append(
                Enqueue(work.id, work.target, call.start, call.end, call.reply, runs, work.id in failed, *fields)
            )
    yield from violations(enqueues, GLOBAL_CONCURRENCY, excuses.is_disturbed, history.slack)
