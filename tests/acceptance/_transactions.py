"""The checker of the application's own transactions."""

from tests.acceptance._contention import KEY_WAIT
from tests.acceptance._events import Completed, Deadlock, Read
from tests.acceptance._excuses import START_WITHIN


def transactions(history):
    """No enqueue aborts or stalls a transaction, each run sees its callers' rows, and the server logs no deadlock."""
    for each in history.all(Deadlock):
        sessions = "; ".join(f"{name} in {statement[:60]}" for name, statement in each.sessions)
        yield f"PostgreSQL logged a deadlock at {history.at(each.time)}: {sessions}"
    for each in history.all(Completed):
        if each.error:
            yield f"{each.id} was aborted in {each.process} at {history.at(each.time)}: {each.error}"
    yield from _stalls(history)
    yield from _unseen_rows(history)


def _stalls(history):
    limit = START_WITHIN + KEY_WAIT
    for call in history.calls:
        if call.work.transaction and call.replied - call.start > limit:
            is_late = call.replied - call.start > limit + history.slack(call.start, call.replied)
            if is_late or history.responsive_seconds(call.process, call.start, call.replied) > 2 * START_WITHIN:
                waited = f"{call.replied - call.start:.1f} s, from {history.at(call.start)}"
                yield f"the enqueue of {call.work.id} stalled {call.work.transaction} for {waited}"


def _unseen_rows(history):
    for read in history.all(Read):
        for call in history.holders_of.get(read.job_id, ()):
            if call.outcome == "ok" and call.work.id not in read.rows:
                yield f"{read.job_id} ran at {history.at(read.time)} without the row of its caller {call.work.id}"
