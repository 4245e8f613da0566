"""The checkers. Each is a pure function of a `History`, and yields one line of text per violation."""

from math import inf

import attrs

from tests.acceptance._delay import STEP, delay
from tests.acceptance._events import PLANNED_FAILURE, Controlled, DeadLetter, Logged, Measured
from tests.acceptance._excuses import (
    COMMIT_WITHIN,
    DATA_LOSS,
    RECOVERY,
    REQUEST_TIMEOUT,
    START_WITHIN,
    WORK_DEADLINE,
    Excuses,
    blocks_loop,
)
from tests.acceptance._job_options import options
from tests.acceptance._safety import safety
from tests.acceptance._transactions import transactions

ISOLATED_ATTEMPT = 3
"""A message runs alone after two crashes, and only then can a crash make it a dead letter."""
WARN_WITHIN = 35.0
UNREADY_WITHIN = 10.0
MAX_IDLE_CPU = 0.05
MAX_IDLE_CHANNELS_CPU = 0.03
"""Idle channels cost only their lease renewals, so even hundreds must stay well below the general limit."""
MAX_CONNECTIONS = 5
_HANDLER_ERRORS = (PLANNED_FAILURE, "DoNotRetry", "SystemExit")


def once(history):
    """Each repeated or aborted execution is explained by its handler, or by a fault of its process or store."""
    excuses = Excuses(history)
    for recorded in history.executions_of.values():
        executions = sorted(recorded, key=excuses.admitted_at)  # A pause can delay a start, or the record of one.
        for each, following in zip(executions, [*executions[1:], None], strict=True):
            work = each.work
            if each.outcome == "ok" and (following is None or _is_later_tick(history, each, following)):
                continue
            if each.outcome == "Retry" or (each.outcome == "ok" and excuses.was_enqueued_again(work)):
                continue
            if each.outcome == "Cancelled" and any(c.since < each.end for c in history.cancels_of.get(each.job_id, ())):
                continue
            if not (_has_failed(each) or excuses.is_interrupted(each) or excuses.is_taken_over(each)):
                what = "ran again after it succeeded" if each.outcome == "ok" else f"was aborted ({each.outcome})"
                what = "got a second copy while it ran" if following and following.start < each.end else what
                yield f"{work.id} {what} in {each.process.name} at {history.at(each.end)}"


def _is_later_tick(history, earlier, later):
    """Return whether a repeating reminder became due again between two of its starts. A retry can end just before."""
    work = earlier.work
    if not work.every:
        return False
    first = history.executions_of[f"{work.id}/schedule"][-1].start + work.after - STEP
    return (earlier.start - first) // work.every < (later.start - first) // work.every


def _has_failed(execution):
    """Return whether the handler itself failed."""
    work = execution.work
    has_timed_out = work.role == "host" and execution.end - execution.start > REQUEST_TIMEOUT - START_WITHIN
    has_killed = work.action == "kill" and execution.outcome == "interrupted"
    return execution.outcome in _HANDLER_ERRORS or has_timed_out or has_killed


def attempts(history):
    """No stored message starts more often than its limit, counting the deaths that it causes."""
    excuses = Excuses(history)
    for executions in filter(None, history.executions_of.values()):
        work, configs = executions[0].work, [each.process.config for each in executions]
        if work.role == "worker":
            limit = max(each.channel_settings.get("max_deliveries", 10) for each in configs)
        else:
            limit = max(each.entity_settings.get("max_attempts", 20) for each in configs)
        if work.action in ("kill", "block"):
            limit = max(limit, ISOLATED_ATTEMPT)
        if work.is_stored and not work.every and len(executions) > limit:
            count = sum(each.outcome != "Retry" and not excuses.is_interrupted(each) for each in executions)
            if count > limit:
                yield f"{work.id} started {count} times with a limit of {limit}"


def isolation(history):
    """A healthy message never fails or becomes a dead letter."""
    excuses = Excuses(history)
    for each in history.executions:
        if each.work.is_healthy and each.outcome not in ("ok", "interrupted", "Cancelled"):
            yield f"{each.work.id} is healthy, but failed with {each.outcome}"
    for letter in history.all(DeadLetter):
        executions = history.executions_of.get(letter.id, ())
        is_guilty = any(_has_failed(each) or (blocks_loop(each) and excuses.is_taken_over(each)) for each in executions)
        if not is_guilty:
            yield f"{letter.id} is healthy, but became a dead letter after {len(executions)} starts: {letter.cause}"


def availability(history):
    """Calls fail and processes exit only during a fault that affects them."""
    excuses = Excuses(history)
    for each in history.all(Controlled):
        if each.error:
            yield f"a {each.kind} in {each.process} failed after {each.time - each.since:.1f} s: {each.error}"
    for call in (each for each in history.calls if not each.work.transaction):  # `transactions` judges those.
        is_undone_by_block = call.work.block and call.error == "rolled back"
        if call.outcome != "ok" and not is_undone_by_block and not _may_fail(history, excuses, call):
            what = f"failed after {call.end - call.start:.1f} s: {call.error}" if call.error else "never returned"
            yield f"{call.work.id} in {call.process.name} {what}"
    for process in history.processes.values():
        is_expected = process.terminated < inf or process.config.script
        if not ((is_expected and process.status == 0) or _may_exit(excuses, process)):
            how = "after SIGTERM" if process.terminated < inf else "by itself"
            yield f"{process.name} exited {how} with status {process.status}"


def _may_fail(history, excuses, call):
    work, end = call.work, min(call.end, call.process.exited)
    if not work.is_stored and any(map(_has_failed, history.executions_of.get(work.id, ()))):
        return True
    if any(each.kind == "kill" and each.process == call.process.name for each in excuses.faults) and call.end == inf:
        return True
    if not any(each.start <= end for each in excuses.faults):  # Blocking handlers and handovers only delay calls.
        return False
    grace = START_WITHIN + work.seconds + history.slack(call.start, end)
    return any(each.start <= end <= each.until + grace for each in excuses.holds(work, call.process))


def _is_late(process):
    """Return whether the shutdown reached its deadline."""
    return process.terminated + WORK_DEADLINE <= process.exited < inf


def _may_exit(excuses, process):
    if _is_late(process):  # The status reports the cancelled work.
        return True
    return any(
        each.process in ("", process.name)
        and each.start <= process.exited <= each.end + RECOVERY
        # Opening a store fails during an outage, but a running process outlives it.
        and (each.kind in ("kill", *DATA_LOSS) or (each.store and process.ready == inf))
        for each in excuses.faults
    )


def diagnosis(history):
    """Each stall logs a warning, each dead letter leads to its error, and no error is logged without a failure."""

    def warnings(process, start, end):
        end += history.slack(start, end)
        return [each.text for each in history.all(Logged) if each.process == process.name and start <= each.time <= end]

    excuses = Excuses(history)
    for call in history.calls:
        waited = min(call.end, call.process.exited) - call.start
        is_paused = any(each.kind == "pause" and each.process == call.process.name for each in excuses.faults)
        is_stalled = waited > WARN_WITHIN + history.slack(call.start, call.start + WARN_WITHIN) and not is_paused
        # Warnings are rate-limited, so an earlier one counts.
        if is_stalled and not warnings(call.process, call.start - WARN_WITHIN, call.start + WARN_WITHIN):
            yield f"{call.work.id} stalled for {waited:.0f} s in {call.process.name} without a warning"
    for each in history.executions:
        if each.work.role == "worker" and blocks_loop(each) > 2 * COMMIT_WITHIN and each.outcome == "ok":
            texts = warnings(each.process, each.process.launched, each.end + RECOVERY)
            if not any("handle_" in text or (each.work.target in text and "block" in text) for text in texts):
                yield f"{each.work.id} blocked the loop for {each.work.seconds:g} s, and no warning names its handler"
    for letter in history.all(DeadLetter):
        for last in history.executions_of.get(letter.id, ())[-1:]:
            texts = warnings(last.process, last.start, history.end) if letter.cause is None else [letter.cause]
            if last.outcome in _HANDLER_ERRORS and not any(last.outcome in text for text in texts):
                yield f"the dead letter {letter.id} does not name its error, {last.outcome}: {letter.cause}"
    yield from _false_errors(history, excuses)
    yield from _false_readiness(history)


def _false_errors(history, excuses):
    reasons = [each.start for each in history.executions if _has_failed(each) or excuses.is_taken_over(each)]
    reasons += [each.start for each in excuses.faults if each.kind in DATA_LOSS]
    reasons += [
        each.terminated + WORK_DEADLINE - COMMIT_WITHIN for each in history.processes.values() if _is_late(each)
    ]
    reasons += [each.end for each in history.calls if each.work.percent != 100]  # Release 1 must refuse these.
    for each in history.all(Logged):
        is_ready = history.processes[each.process].ready < inf  # `availability` judges a failed start.
        if each.level != "WARNING" and is_ready and each.time < min(reasons, default=inf):
            yield f"{each.process} logged an error although no handler had failed: {each.text[:300]}"


def _false_readiness(history):
    for probe in history.all(Measured):
        if probe.name == "readiness" and probe.value:
            recent = [each for each in history.calls if probe.time - UNREADY_WITHIN < each.end < probe.time]
            if recent and all(each.outcome != "ok" for each in recent):
                yield f"{probe.process} reports that it is ready, although its last {len(recent)} calls failed"


def cost(history):
    """An idle process uses under 5% of a core, and no process has more than five connections to PostgreSQL."""
    for each in history.all(Measured):
        limit = MAX_IDLE_CHANNELS_CPU if history.processes[each.process].config.idle_channels else MAX_IDLE_CPU
        if each.name == "idle CPU" and each.value >= limit:
            yield f"{each.process} used {each.value:.0%} of a core while idle"
        if each.name == "connections" and each.value > MAX_CONNECTIONS:
            yield f"{each.process} holds {each.value:g} connections to PostgreSQL"


CHECKERS = (safety, once, attempts, isolation, delay, options, transactions, availability, diagnosis, cost)


@attrs.frozen
class Violation:
    checker: str
    text: str

    def __str__(self):
        return f"{self.checker}: {self.text}"


def check(history):
    """Return the violations that all checkers find."""
    return [Violation(checker.__name__, text) for checker in CHECKERS for text in checker(history)]
