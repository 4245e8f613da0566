"""The SQL that finds, claims and settles jobs. No statement reads a job that is delayed, finished or not asked for."""

from collections.abc import Sequence
from math import inf
from typing import Final, NamedTuple
from zlib import crc32

from actors._jobs.table._commit_waits import PLACE
from actors._jobs.table._values import (
    AttemptRecord,
    ClaimedJob,
    RateWait,
    Settlement,
    WorkerDeclaration,
    decode_attempts,
)

from ._ends import report_ends
from ._locks import NEEDS_PLACE, NEWLY_DUE_STATE, admit, end_as_cancelled, pass_on
from ._paces import claim_at_pace, refund
from ._rows import add_crash, encode_attempts, waiting_state
from ._schema import FAILED, IS_ACTIVE, READY, RUNNING, SCHEDULED, SUCCEEDED, SUSPECT
from ._transaction import STEP, JobTransaction

_IS_OWN_CLAIM: Final = f"app = ? AND id = ? AND owner = ? AND runs = ? AND +state = {RUNNING}"

# A state is never a parameter, because SQLite would then compile the statement again for each call, to see whether a
# partial index applies.
#
# A loose index scan: one search for each queue that has a job in this state.
_QUEUES_IN_STATE: Final = f"""
    WITH RECURSIVE found(id) AS (
        SELECT 0
        UNION ALL
        SELECT (SELECT min(queue) FROM tenure_jobs WHERE {IS_ACTIVE} AND state = {{state}} AND queue > found.id)
        FROM found WHERE id IS NOT NULL
    )
    SELECT name FROM found CROSS JOIN tenure_job_queues USING (id) WHERE app = ?"""
_READY_QUEUES: Final = _QUEUES_IN_STATE.format(state=READY)
_SUSPECT_QUEUES: Final = _QUEUES_IN_STATE.format(state=SUSPECT)
# Those two need a temporary table even if they find nothing.
_OVERVIEW: Final = f"""SELECT (SELECT min(at) FROM tenure_jobs WHERE state = {SCHEDULED} AND app = ?),
    EXISTS (SELECT 1 FROM tenure_jobs WHERE {IS_ACTIVE} AND state = {READY}),
    EXISTS (SELECT 1 FROM tenure_jobs WHERE {IS_ACTIVE} AND state = {SUSPECT})"""

# With OR FAIL, SQLite does not copy each page to a statement journal. An error rolls the whole call back anyway.
_SUCCEED: Final = f"UPDATE OR FAIL tenure_jobs SET state = {SUCCEEDED}, at = ?, owner = NULL"
_WITHOUT_RESULT: Final = "arguments = x'', result = NULL"
_SUCCEED_PLAIN: Final = f"{_SUCCEED}, {_WITHOUT_RESULT} WHERE {_IS_OWN_CLAIM} AND NOT holds AND notify IS NULL"

# A row that loses its arguments leaves its page nearly empty, and SQLite merges such a page with its neighbors only
# when a row is deleted. This deletes one and inserts it again. A page has several rows, so a sample of them is enough.
_MERGE_PAGES: Final = "UPDATE OR FAIL tenure_jobs SET rowid = rowid WHERE app = ? AND id = ?"
_MERGE_EVERY: Final = 6


class Findings(NamedTuple):
    """The result of `look`."""

    ready: list[str]
    suspect: list[str]
    next_due: float
    """Seconds until the next scheduled job is due. At most 0 if one is due."""
    presences: list[str]


class Exchanged(NamedTuple):
    """The result of `exchange`."""

    claimed: list[ClaimedJob] | None
    rate_waits: dict[str, RateWait]


def look(tx: JobTransaction, with_presences: bool) -> Findings:
    """Read what a survey needs."""
    execute, app = tx.connection.execute, tx.app
    due, any_ready, any_suspect = execute(_OVERVIEW, (app,)).fetchone()
    presences = execute("SELECT presence FROM tenure_job_workers WHERE app = ?", (app,)) if with_presences else ()
    return Findings(
        [name for (name,) in execute(_READY_QUEUES, (app,))] if any_ready else [],
        [name for (name,) in execute(_SUSPECT_QUEUES, (app,))] if any_suspect else [],
        inf if due is None else due - tx.now,
        [presence for (presence,) in presences],
    )


def cancelled(tx: JobTransaction, ids: Sequence[str]) -> list[str]:
    """See `WorkerSession.cancelled`."""
    query = "SELECT id FROM tenure_jobs WHERE app = ? AND id = ? AND is_cancelled"
    return [id for id in ids if tx.connection.execute(query, (tx.app, id)).fetchall()]


def promote(tx: JobTransaction) -> None:
    """Make the scheduled jobs that are due ready, or blocked."""
    statement = f"""
        UPDATE tenure_jobs SET state = {NEWLY_DUE_STATE}, at = CASE WHEN {NEEDS_PLACE} THEN {PLACE} ELSE at END
        WHERE rowid IN (
            SELECT rowid FROM tenure_jobs WHERE state = {SCHEDULED} AND app = ? AND at <= ? ORDER BY at LIMIT {STEP})"""
    tx.connection.execute(statement, (tx.app, tx.now))
    admit(tx)


def exchange(
    tx: JobTransaction,
    worker: WorkerDeclaration,
    epoch: int,
    settlements: Sequence[Settlement],
    wanted: Sequence[tuple[str, int]],
    suspect: str | None,
) -> Exchanged:
    """See `WorkerSession.exchange`."""
    query = "SELECT epoch FROM tenure_job_workers WHERE app = ? AND id = ?"
    if tx.connection.execute(query, (tx.app, worker.id)).fetchone() != (epoch,):
        return Exchanged(None, {})
    limited = _at_limit(tx) if settlements else []
    successes = [
        (tx.take_at(), tx.app, one.id, worker.id, one.runs)
        for one in settlements
        if one.outcome == "succeeded" and one.keep is None
    ]
    is_complete = tx.connection.executemany(_SUCCEED_PLAIN, successes).rowcount == len(successes)
    for settlement in settlements:
        if settlement.outcome != "succeeded" or settlement.keep is not None or not is_complete:
            _settle(tx, worker, settlement)
    if sample := [(app, id) for _, app, id, _, _ in successes if crc32(id.encode()) % _MERGE_EVERY == 0]:
        tx.connection.executemany(_MERGE_PAGES, sample)
    if len(wanted) > 2:  # One statement then saves one for each empty queue.
        ready = {name for (name,) in tx.connection.execute(_READY_QUEUES, (tx.app,))}
        wanted = [(queue, count) for queue, count in wanted if queue in ready]
    waits: dict[str, RateWait] = {}
    claimed = [job for queue, count in wanted for job in _claim_within_rate(tx, worker, queue, READY, count, waits)]
    if suspect is not None:
        claimed += _claim_within_rate(tx, worker, suspect, SUSPECT, 1, waits)
    if limited and limited != _at_limit(tx):  # Workers whose claims the limit has refused are waiting for this.
        tx.hint()
    return Exchanged(claimed, waits)


def exchange_and_look(
    tx: JobTransaction,
    worker: WorkerDeclaration,
    epoch: int,
    settlements: Sequence[Settlement],
    wanted: Sequence[tuple[str, int]],
    suspect: str | None,
) -> tuple[Exchanged, Findings]:
    """Return the result of `exchange`, and the work that it has left."""
    return exchange(tx, worker, epoch, settlements, wanted, suspect), look(tx, with_presences=False)


def _at_limit(tx: JobTransaction) -> list[tuple[int]]:
    """Return the queues in which a job waits only because of `max_running`."""
    query = """
        SELECT id FROM tenure_job_queues INDEXED BY tenure_job_queues_limited
        WHERE app = ? AND max_running IS NOT NULL AND running >= max_running AND waiting > 0"""
    return tx.connection.execute(query, (tx.app,)).fetchall()


def _settle(tx: JobTransaction, worker: WorkerDeclaration, settlement: Settlement) -> None:
    execute, failure, outcome = tx.connection.execute, settlement.failure, settlement.outcome
    query = f"""
        SELECT rowid, at, crashes, lock_key, started_at, is_cancelled, notify, attempts
        FROM tenure_jobs WHERE {_IS_OWN_CLAIM}"""
    row = execute(query, (tx.app, settlement.id, worker.id, settlement.runs)).fetchone()
    if row is None:
        return
    rowid, at, crashes, lock_key, started_at, is_cancelled, entity, attempts = row
    if settlement.refund:
        refund(tx, rowid, started_at, settlement.refund)
    if failure is not None:
        record = AttemptRecord(
            error_type=failure.error_type,
            error=failure.error,
            location=failure.location,
            traceback=failure.traceback,
            worker=worker.name,
            started_at=started_at,
            ended_at=tx.now,
        )
        attempts = encode_attempts([*decode_attempts(attempts), record])
        execute("UPDATE tenure_jobs SET failures = failures + 1, attempts = ? WHERE rowid = ?", (attempts, rowid))
    if outcome == "crashed":
        crashes, attempts = crashes + 1, add_crash(attempts, worker.name, started_at, tx.now)
        execute("UPDATE tenure_jobs SET crashes = ?, attempts = ? WHERE rowid = ?", (crashes, attempts, rowid))
    if outcome == "succeeded" and settlement.keep is not None:
        statement = f"{_SUCCEED}, holds = 0, result = ?, result_expires_at = ? WHERE rowid = ?"
        execute(statement, (tx.take_at(), settlement.result or None, tx.now + settlement.keep, rowid))
    elif outcome == "succeeded":
        execute(f"{_SUCCEED}, {_WITHOUT_RESULT}, holds = 0 WHERE rowid = ?", (tx.take_at(), rowid))
    elif is_cancelled:
        end_as_cancelled(tx, [rowid])
        return
    elif outcome == "failed":
        changes = f"state = {FAILED}, at = ?, owner = NULL, holds = 0, result = NULL"
        execute(f"UPDATE tenure_jobs SET {changes} WHERE rowid = ?", (tx.take_at(), rowid))
    else:
        delay = max(settlement.delay, 0.0)
        if delay or failure or outcome == "crashed":
            at = tx.take_at() + delay
        state = SCHEDULED if delay else waiting_state(at, crashes, inf).value
        statement = "UPDATE tenure_jobs SET state = ?, at = ?, owner = NULL, result = ? WHERE rowid = ?"
        execute(statement, (state, at, settlement.result or None, rowid))
        if settlement.unique_key:
            execute("UPDATE OR IGNORE tenure_jobs SET unique_key = ? WHERE rowid = ?", (settlement.unique_key, rowid))
        tx.hint()
        return
    pass_on(tx, [lock_key])
    if entity:
        report_ends(tx, [rowid], settlement.result if settlement.keep is None else b"")


def _claim_within_rate(
    tx: JobTransaction, worker: WorkerDeclaration, queue: str, state: int, count: int, waits: dict[str, RateWait]
) -> list[ClaimedJob]:
    """Like `_claim`, within the queue's rate limit if it has one. If that is used up, add the queue to `waits`."""
    if queue not in worker.gaps:
        return _claim(tx, worker, queue, state, count)
    claimed, wait = claim_at_pace(tx, worker, queue, lambda most: _claim(tx, worker, queue, state, min(count, most)))
    if wait is not None:
        waits[queue] = wait
    return claimed


def _claim(tx: JobTransaction, worker: WorkerDeclaration, queue: str, state: int, count: int) -> list[ClaimedJob]:
    execute = tx.connection.execute
    query = """
        SELECT id, min(:count, waiting, coalesce(max_running - running, :count), coalesce(:limit - running, :count))
        FROM tenure_job_queues WHERE app = :app AND name = :queue AND NOT paused"""
    parameters = {"app": tx.app, "queue": queue, "count": count, "limit": worker.limits.get(queue)}
    id, count = execute(query, parameters).fetchone() or (0, 0)
    if count <= 0:
        return []
    query = f"""
        SELECT rowid, id, runs + 1, failures, crashes, scheduled_at, arguments, module, trace, holds,
            coalesce(notify, ''), coalesce(unique_key, '')
        FROM tenure_jobs WHERE {IS_ACTIVE} AND state = {state} AND queue = ? ORDER BY rank, at, id LIMIT +?"""
    rows = execute(query, (id, count)).fetchall()
    statement = f"""
        UPDATE OR FAIL tenure_jobs SET state = {RUNNING}, owner = ?, worker = ?, started_at = ?, runs = runs + 1
        WHERE rowid = ?"""
    tx.connection.executemany(statement, [(worker.id, worker.name, tx.now, row[0]) for row in rows])
    if unique := [row[:1] for row in rows if row[-1]]:  # In the statement above, every job would pay for the index.
        tx.connection.executemany("UPDATE tenure_jobs SET unique_key = NULL WHERE rowid = ?", unique)
    return [
        ClaimedJob(
            id,
            queue,
            runs,
            failures,
            crashes=crashes,
            scheduled_at=scheduled_at,
            arguments=arguments,
            module=module,
            headers=trace,
            has_lock=holds == 1,
            entity=entity,
            unique_key=key,
        )
        for _, id, runs, failures, crashes, scheduled_at, arguments, module, trace, holds, entity, key in rows
    ]
