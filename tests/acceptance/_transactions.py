"""The checker of the application's own transactions."""

from __future__ import annotations

from tests.acceptance._contention import KEY_WAIT, Contention
from tests.acceptance._database import SESSION_SUFFIX
from tests.acceptance._events import Completed, Deadlock, Read
from tests.acceptance._excuses import START_WITHIN

_LOG_ERROR = 1.0
"""Seconds between the server's record of a deadlock and the application's."""


def transactions(history):
    """No enqueue aborts or stalls a transaction, each run sees its callers' rows, and the server logs no deadlock."""
    for each in history.all(Deadlock):
        if not _is_known_in_old_release(history, each):
            sessions = "; ".join(f"{name} in {statement[:60]}" for name, statement in each.sessions)
            yield f"PostgreSQL logged a deadlock at {history.at(each.time)}: {sessions}"
    for each in history.all(Completed):
        if each.error and not is_excused_victim(history, each.error, each.process, each.time):
            yield f"{each.id} was aborted in {each.process} at {history.at(each.time)}: {each.error}"
    yield from _stalls(history)
    yield from _unseen_rows(history)


def _is_known_in_old_release(history, deadlock):
    """0.3.0 deadlocks in two ways: a survey keeps a row locked, and enqueues wait for each other's unique keys."""

    def is_old(name):
        process = history.processes.get(name.removesuffix(SESSION_SUFFIX))
        return process is not None and process.config.is_old

    old = [(name, statement) for name, statement in deadlock.sessions if is_old(name)]
    if any("tenure_job_survey" in statement for _, statement in old):
        return True
    has_enqueue = any(_is_enqueue(statement) for _, statement in deadlock.sessions)
    return has_enqueue and any(name.endswith(SESSION_SUFFIX) or _is_enqueue(statement) for name, statement in old)


def _is_enqueue(statement):
    return "tenure_job_enqueue" in statement or "tenure_job_insert" in statement


def is_excused_victim(history, error, process, time):
    """Return whether a request or a job failed in a deadlock of 0.3.0. A job can be part of one through its row."""
    return error.startswith("DeadlockDetected") and any(
        abs(time - each.time) < _LOG_ERROR + history.slack(each.time, time)
        and process + SESSION_SUFFIX in dict(each.sessions)
        and _is_known_in_old_release(history, each)
        for each in history.all(Deadlock)
    )


def _stalls(history):
    contention, limit = Contention(history), START_WITHIN + KEY_WAIT
    for call in history.calls:
        if call.work.transaction and call.replied - call.start > limit:
            since = max(call.start, contention.blocked_until(call))
            is_late = call.replied - since > limit + history.slack(since, call.replied)
            if is_late or history.responsive_seconds(call.process, since, call.replied) > 2 * START_WITHIN:
                waited = f"{call.replied - since:.1f} s, from {history.at(since)}"
                yield f"the enqueue of {call.work.id} stalled {call.work.transaction} for {waited}"


def _unseen_rows(history):
    for read in history.all(Read):
        for call in history.holders_of.get(read.job_id, ()):
            if call.outcome == "ok" and call.work.id not in read.rows:
                yield f"{read.job_id} ran at {history.at(read.time)} without the row of its caller {call.work.id}"
