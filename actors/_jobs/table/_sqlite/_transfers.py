"""The SQL that moves jobs into and out of the table."""

import json
from collections.abc import Collection, Sequence
from heapq import merge
from itertools import islice
from typing import Final

from actors._jobs.table._values import UNFINISHED, HeldJob, State, StoredJob
from lifecycle._util._struct import replace
lazy from actors._jobs.table._control import JobDetails

from ._admin import page
from ._insert import ensure_queue, find_unique
from ._locks import admit, holder_of, pass_on
from ._rows import JOB_COLUMNS, encode_attempts, page_of, stored_job, waiting_state
from ._schema import FAILED, HELD, IS_ACTIVE, RUNNING, SUCCEEDED
from ._workers import by_queue
lazy from ._transaction import JobTransaction

_NOT_HELD: Final = "source = NULL, token = NULL, is_failed = NULL, replaced = NULL"
_FAILED_COLUMNS: Final = "queue, at, enqueued_at, scheduled_at, rank, failures, crashes, message_id, attempts"
"""What the column `replaced` keeps of a failed job. Its arguments are those of its copy."""


def restore(tx: JobTransaction, jobs: Sequence[StoredJob], capacity: int) -> int:
    """See `JobStore.restore`."""
    tx.hint()
    count = sum(_store(tx, job, capacity, _real_state(tx, job.state == FAILED, job.at, job.crashes)) for job in jobs)
    admit(tx)
    return count


def restore_finished(tx: JobTransaction, jobs: Sequence[JobDetails]) -> None:
    """See `JobStore.restore_finished`."""
    # An earlier copy may have outlived its queue, which hides it.
    statement = f"""
        UPDATE tenure_jobs
        SET (queue, worker, started_at, is_cancelled, result, result_expires_at) = (?, ?, ?, ?, ?, ?)
        WHERE app = ? AND id = ? AND state >= {SUCCEEDED}"""
    for each in jobs:
        _store(tx, each.job, 0, each.job.state)
        ending = each.worker, each.started_at, each.is_cancelled, each.result or None, each.expires_at
        tx.connection.execute(statement, (tx.queue_id(each.job.queue), *ending, tx.app, each.job.id))


def hold(tx: JobTransaction, jobs: Sequence[StoredJob], capacity: int, source: str, token: int) -> None:
    """See `JobStore.hold`."""
    execute = tx.connection.execute
    query = f"""
        SELECT state = {FAILED} OR is_failed, source = ? AND token < ?, replaced, runs, lock_key, {_FAILED_COLUMNS}
        FROM tenure_jobs WHERE app = ? AND id = ?"""
    for job in jobs:
        key, replaced, runs, lock_key = (tx.app, job.id), None, 0, None
        if row := execute(query, (source, token, *key)).fetchone():
            is_failed, is_stale, replaced, runs, lock_key, *columns = row
            if not is_stale:
                if not is_failed or job.state == FAILED:
                    continue
                replaced = json.dumps(columns)
            execute("DELETE FROM tenure_jobs WHERE app = ? AND id = ?", key)
        _store(tx, job, capacity, State.HELD)
        statement = """
            UPDATE tenure_jobs SET source = ?, token = ?, is_failed = ?, replaced = ?, runs = ?
            WHERE app = ? AND id = ?"""
        execute(statement, (source, token, job.state == FAILED, replaced, runs, *key))
        pass_on(tx, [lock_key])


def hold_stored(
    tx: JobTransaction, queue: str, limit: int, source: str, token: int, beat_interval: float
) -> list[StoredJob]:
    """See `JobStore.hold_stored`."""
    query = f"SELECT owner FROM tenure_jobs WHERE {IS_ACTIVE} AND state = {RUNNING} AND queue = ?"
    owners = {owner for (owner,) in tx.connection.execute(query, (tx.queue_id(queue),))}
    if any(worker.id in owners for workers in by_queue(tx, beat_interval).values() for worker in workers):
        return []
    pages = [page(tx, queue, state, limit, None) for state in UNFINISHED]
    jobs = page_of(islice(merge(*pages, key=lambda job: (-job.priority, job.at, job.id)), limit))
    jobs = page_of([*jobs, *page(tx, queue, State.FAILED, limit - len(jobs), None)])
    statement = f"""
        UPDATE tenure_jobs SET state = {HELD}, owner = NULL, source = ?, token = ?, is_failed = (state = {FAILED})
        WHERE app = ? AND id = ?"""
    tx.connection.executemany(statement, [(source, token, tx.app, job.id) for job in jobs])
    pass_on(tx, [job.lock_key for job in jobs])
    return jobs


def held(tx: JobTransaction, source: str | None) -> list[HeldJob]:
    """See `JobStore.held`."""
    query = f"""
        SELECT (SELECT name FROM tenure_job_queues WHERE id = queue), source, token, is_failed, {JOB_COLUMNS}
        FROM tenure_jobs WHERE {IS_ACTIVE} AND state = {HELD} AND +app = :app
            AND (source = :source OR :source IS NULL)
        ORDER BY queue, rank, at, id"""
    found: list[HeldJob] = []
    for queue, its_source, token, is_failed, *row in tx.connection.execute(query, {"app": tx.app, "source": source}):
        job = stored_job(queue, row)
        found.append(HeldJob(replace(job, state=_real_state(tx, is_failed, job.at, job.crashes)), its_source, token))
    return found


def release_held(tx: JobTransaction, ids: Collection[str], token: int | None) -> None:
    """See `JobStore.release_held`."""
    execute = tx.connection.execute
    query = f"""
        SELECT rowid, lock_key IS NOT NULL AND NOT holds, is_failed, at, crashes FROM tenure_jobs
        WHERE app = ? AND id = ? AND state = {HELD} AND token = coalesce(?, token)"""
    for id in ids:
        if row := execute(query, (tx.app, id, token)).fetchone():
            state = _awaiting_key(_real_state(tx, *row[2:]), lacks_key=row[1])
            execute(f"UPDATE tenure_jobs SET state = ?, {_NOT_HELD} WHERE rowid = ?", (state.value, row[0]))
    admit(tx)
    tx.hint()


def drop_held(tx: JobTransaction, source: str, below: int, ids: Collection[str] | None) -> None:
    """See `JobStore.drop_held`."""
    execute, wanted = tx.connection.execute, None if ids is None else set(ids)
    query = f"""
        SELECT rowid, id, replaced, lock_key FROM tenure_jobs
        WHERE {IS_ACTIVE} AND state = {HELD} AND +app = ? AND source = ? AND token < ?"""
    rows = execute(query, (tx.app, source, below)).fetchall()
    for rowid, id, replaced, _ in rows:
        if wanted is not None and id not in wanted:
            continue
        if replaced is None:
            execute("DELETE FROM tenure_jobs WHERE rowid = ?", (rowid,))
        else:
            statement = f"""
                UPDATE tenure_jobs SET state = {FAILED}, {_NOT_HELD}, holds = 0, unique_key = NULL,
                    ({_FAILED_COLUMNS}) = (?, ?, ?, ?, ?, ?, ?, ?, ?)
                WHERE rowid = ?"""
            execute(statement, (*json.loads(replaced), rowid))
    pass_on(tx, [lock_key for *_, lock_key in rows])


def _real_state(tx: JobTransaction, is_failed: bool, at: float, crashes: int) -> State:
    return State.FAILED if is_failed else waiting_state(at, crashes, tx.next_at)


def _awaiting_key(state: State, *, lacks_key: bool) -> State:
    return State.INCOMING if lacks_key and state in (State.READY, State.SUSPECT) else state


def _store(tx: JobTransaction, job: StoredJob, capacity: int, state: State) -> int:
    execute, is_unfinished = tx.connection.execute, job.state < FAILED
    holds = job.holds and is_unfinished and not holder_of(tx, job.lock_key)
    is_unique = job.unique_key and is_unfinished and find_unique(tx, job.queue, job.unique_key) is None
    state = _awaiting_key(state, lacks_key=bool(job.lock_key) and not holds)
    statement = f"""
        INSERT INTO tenure_jobs (app, queue, {JOB_COLUMNS}) VALUES (?{", ?" * 19}) ON CONFLICT (app, id) DO NOTHING"""
    row = (
        tx.app,
        ensure_queue(tx, job.queue, capacity),
        job.id,
        state.value,
        job.at,
        job.enqueued_at,
        job.scheduled_at,
        -job.priority,
        job.secret,
        job.failures,
        job.crashes,
        job.message_id or None,
        job.module,
        job.headers,
        job.lock_key or None,
        job.unique_key if is_unique else None,
        holds,
        job.entity or None,
        encode_attempts(job.attempts),
        job.arguments,
    )
    return execute(statement, row).rowcount
