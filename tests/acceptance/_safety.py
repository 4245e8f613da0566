"""The safety checker: nothing that was accepted is lost, changed, reordered or applied twice."""

from collections import Counter, defaultdict
from itertools import pairwise

import attrs

from tests.acceptance._events import APP_JOBS, CRON_PERIOD, TICKS, Audited, DeadLetter, Fault
from tests.acceptance._excuses import DATA_LOSS
from tests.actors.entities._bank import AccountState, Attempt, Position, check_history, is_settled

_OUTCOMES = {"ok": "acknowledged", "fail": "not applied", "unknown": "unknown"}


def safety(history):
    """Each accepted message is completed or a dead letter, and each key's replies match a sequential model."""
    yield from unsettled(history)
    for check in _contents, _bank, _turns, _caller_order, _reads, _confirmed_commits:
        yield from check(history)
    for check in _rolled_back_jobs, _failed_jobs_stay, _cron:
        yield from check(history)


def unsettled(history):
    """Compare the accepted jobs and reminders with the last audit."""
    if not history.all(Audited):
        yield "the stores were never audited"
        return
    audit, dead = history.all(Audited)[-1], {each.id for each in history.all(DeadLetter)}
    if audit.error:
        yield f"the stores cannot be read: {audit.error}"
        return
    if audit.stored_jobs:
        yield f"{audit.stored_jobs} jobs are still stored"
    for work, call in history.accepted_jobs():
        is_cancelled = work.target == call.work.target and call.reply in history.cancels_of
        if not (history.has_succeeded(work) or work.id in dead or is_cancelled or _may_be_lost(history, call)):
            yield f"{work.id} was accepted, but is neither completed nor a dead letter"
    fired = Counter(audit.fired)
    for call in history.accepted("remind"):
        work = call.work
        if fired[work.id] != (0 if work.id in dead else TICKS if work.every else 1):
            yield f"{work.id} took effect {fired[work.id]} times"


def is_drained(history):
    """Return whether the last audit found nothing left to do."""
    return not any(unsettled(history)) and is_settled(_statements(history))


def _statements(history):
    return {key: AccountState(**fields) for key, fields in history.all(Audited)[-1].accounts.items()}


def _contents(history):
    for execution in history.executions:
        calls = history.calls_of.get(execution.work.id)
        if calls and execution.work != calls[0].work:
            changed = attrs.asdict(execution.work).items() - attrs.asdict(calls[0].work).items()
            yield f"{execution.work.id} ran with other contents than were sent: {dict(sorted(changed))}"
        elif calls and execution.work.is_stored and all(each.outcome == "fail" for each in calls):
            yield f"{execution.work.id} ran although it was rejected"


def _rolled_back_jobs(history):
    for calls in history.calls_of.values():
        work = calls[0].work
        if (
            work.enqueues
            and all(each.outcome == "fail" for each in calls)
            and history.executions_of.get(work.enqueued.id)
        ):
            yield f"{work.enqueued.id} ran although the turn that enqueued it was rolled back"


def _failed_jobs_stay(history):
    for audit in history.all(Audited)[-1:]:
        jobs = {each.work.id for each in history.executions if each.work.target in APP_JOBS}
        failed = {each.id for each in history.all(DeadLetter) if each.id in jobs}
        for id in () if audit.error else sorted(failed - set(audit.failed_jobs)):
            yield f"{id} had failed, but is no longer stored"


def _cron(history):
    """No tick is missing up to the last audit, except while no worker was running."""
    workers = [each for each in history.processes.values() if "worker" in each.config.roles]
    ends = [min(each.terminated, each.exited) for each in workers]
    downtimes = [
        end for end in ends if not any(each.ready <= end < last for each, last in zip(workers, ends, strict=True))
    ]
    audited = max((each.time for each in history.all(Audited)), default=0)
    starts = {int(each.work.id.rpartition("-")[2]): each.start for each in history.ticks()}
    # A tick from just before a full stop starts only after it, so its due time is derived from the promptest tick.
    offset = min((start - tick for tick, start in starts.items()), default=0)
    for earlier, later in pairwise(sorted(starts)):
        was_down = any(earlier + offset - CRON_PERIOD < each < starts[later] for each in downtimes)
        if later - earlier != CRON_PERIOD and starts[later] < audited and not was_down:
            yield f"the cron ticks between {earlier} and {later} never ran"


def _may_be_lost(history, call):
    return any(
        each.kind in DATA_LOSS and each.since < call.end and call.start < each.time for each in history.all(Fault)
    )


def _bank(history):
    attempts = []
    for call in history.calls:
        if call.work.target == "Account":
            outcome = "unknown" if _may_be_lost(history, call) else call.outcome
            transfer = call.work.id if call.work.operation == "transfer" else None
            reply = Position(*call.reply) if outcome == "ok" else None
            attempts.append(Attempt(call.work.key, transfer, call.start, call.end, _OUTCOMES[outcome], reply))
    if attempts and history.all(Audited) and not history.all(Audited)[-1].error:
        try:
            check_history(attempts, _statements(history))
        except AssertionError as error:
            yield str(error)


def _by_process_and_key(items):
    groups = defaultdict(list)
    for each in items:
        groups[each.process.name, each.work.target, each.work.key].append(each)
    return groups.values()


def _turns(history):
    for turns in _by_process_and_key(each for each in history.executions if each.work.role == "host"):
        for earlier, later in pairwise(turns):
            if later.start < earlier.end:
                yield f"{later.work.id} overlapped {earlier.work.id}, a turn of the same key in {later.process.name}"


def _caller_order(history):
    first_calls = (calls[0] for calls in history.calls_of.values() if calls[0].work.operation == "transfer")
    for calls in _by_process_and_key(
        each for each in first_calls if each.outcome == "ok" and not _may_be_lost(history, each)
    ):
        for earlier, later in pairwise(calls):
            if later.reply[0] < earlier.reply[0]:
                yield f"{later.work.id} overtook {earlier.work.id}, an earlier request of {later.process.name}"


def _reads(history):
    answers = {}
    for call in history.accepted("show"):
        writes, value = call.reply
        if (first := answers.setdefault((call.work.key, writes), value)) != value:
            yield f"{call.work.id} read {value}, but an earlier read of the same state returned {first}"


def _confirmed_commits(history):
    for fault in history.all(Fault):
        for call in history.accepted("transfer") if fault.kind == "no standby" else ():
            if fault.since < call.start and call.end < fault.time:
                yield f"{call.work.id} was acknowledged although no synchronous standby had it"
