"""The SQL of operators, and the cleanup of finished and failed jobs."""

from collections.abc import Sequence
from contextlib import closing
from itertools import islice
from math import inf
from typing import Final

from actors._jobs.table import _values
from actors._jobs.table._values import Cleanup, QueueRecord, State, StoredJob

from ._ends import report_ends
from ._listing import NAMED_QUEUES
from ._locks import admit, pass_on
from ._rows import JOB_COLUMNS, page_of, stored_job
from ._schema import BLOCKED, FAILED, HELD, INCOMING, IS_ACTIVE, READY, RUNNING, SCHEDULED, SUCCEEDED, SUSPECT
from ._transaction import STEP, JobTransaction
from ._workers import by_queue

FAILED_JOBS: Final = f"FROM tenure_jobs INDEXED BY tenure_jobs_failed WHERE state = {FAILED} AND queue = ?"
_DELETION_ORDER: Final = (BLOCKED, SCHEDULED, READY, SUSPECT, RUNNING)
"""The holders of lock keys come last, so that no step passes a key to a job that the next step would delete."""
FINISHED_JOBS: Final = f"""
    FROM tenure_jobs INDEXED BY tenure_jobs_finished
    WHERE state >= {SUCCEEDED} AND result_expires_at IS NULL AND app = ?"""

_RANKS: Final = f"""
    SELECT rank, at FROM tenure_jobs INDEXED BY tenure_jobs_active
    WHERE {IS_ACTIVE} AND state = {{}} AND queue = ? AND rank > ? ORDER BY rank, at LIMIT 1"""

_MEAN_SIZE: Final = f"""
    SELECT coalesce(avg(size), 0) FROM (
        SELECT length(arguments) AS size FROM tenure_jobs INDEXED BY tenure_jobs_active
        WHERE {IS_ACTIVE} AND state IN ({{}}) AND queue = ? LIMIT {_values.SIZE_SAMPLE})"""


def queues(tx: JobTransaction, name: str | None, beat_interval: float) -> list[QueueRecord]:
    """See `JobStore.queues`."""
    query = f"""
        SELECT id, name, created_at, capacity, max_running, max_failed, settings, finished, dropped,
            waiting, scheduled, running, failed,
            (SELECT min(at) FROM tenure_jobs WHERE state = {FAILED} AND queue = tenure_job_queues.id)
        {NAMED_QUEUES} ORDER BY name"""
    workers = by_queue(tx, beat_interval)
    records: list[QueueRecord] = []
    for row in tx.connection.execute(query, {"app": tx.app, "name": name}).fetchall():
        id, queue, created_at, capacity, max_running, max_failed, settings, finished, dropped = row[:9]
        waiting, scheduled, running, failed, first_failed_at = row[9:]
        counts = {SCHEDULED: scheduled, READY: waiting, SUSPECT: waiting, BLOCKED: waiting, RUNNING: running}
        ages = [_oldest(tx, id, state) for state, count in counts.items() if count]
        groups = {f"{SCHEDULED}": scheduled, f"{READY}, {SUSPECT}, {BLOCKED}": waiting, f"{RUNNING}": running}
        size = sum(n * tx.connection.execute(_MEAN_SIZE.format(s), (id,)).fetchone()[0] for s, n in groups.items() if n)
        records.append(
            QueueRecord(
                name=queue,
                id=id,
                age=max(tx.now - created_at, 0.0),
                capacity=capacity,
                max_running=max_running,
                max_failed=max_failed,
                settings=settings,
                waiting=waiting,
                scheduled=scheduled,
                running=running,
                failed=failed,
                size=round(size),
                oldest=max((age for age in ages if age is not None), default=None),
                oldest_failed=None if first_failed_at is None else max(tx.now - first_failed_at, 0.0),
                finished=finished,
                dropped=dropped,
                workers=tuple(workers.get(queue, ())),
            )
        )
    return records


def _oldest(tx: JobTransaction, queue: int, state: int) -> float | None:
    at = first_due(tx, queue, state)
    # A scheduled job is due if no worker is there to promote it.
    return None if at == inf or (state == SCHEDULED and at > tx.now) else max(tx.now - at, 0.0)


def first_due(tx: JobTransaction, queue: int, state: int) -> float:
    """Return the lowest `at` of a queue's jobs in an unfinished state, or infinity. It reads one job of each rank."""
    query, rank, first = _RANKS.format(state), -(2**63), inf
    while row := tx.connection.execute(query, (queue, rank)).fetchone():
        rank, first = row[0], min(first, row[1])
    return first


def apps(tx: JobTransaction) -> list[str]:
    """See `JobStore.apps`."""
    return [app for (app,) in tx.connection.execute("SELECT DISTINCT app FROM tenure_job_queues ORDER BY app")]


def queue_ids(tx: JobTransaction) -> dict[str, int]:
    """See `JobStore.queue_ids`."""
    return dict(tx.connection.execute("SELECT name, id FROM tenure_job_queues WHERE app = ? ORDER BY name", (tx.app,)))


def configure(
    tx: JobTransaction, queue: str, capacity: int | None, max_failed: int | None, settings: str | None
) -> bool:
    """See `JobStore.configure`."""
    statement = """
        UPDATE tenure_job_queues
        SET capacity = coalesce(?, capacity), max_failed = coalesce(?, max_failed), settings = coalesce(?, settings)
        WHERE app = ? AND name = ?"""
    return tx.connection.execute(statement, (capacity, max_failed, settings, tx.app, queue)).rowcount > 0


def get(tx: JobTransaction, queue: str, id: str) -> StoredJob | None:
    """See `JobStore.get`."""
    query = f"SELECT {JOB_COLUMNS} FROM tenure_jobs WHERE rowid = ?"
    row = tx.connection.execute(query, (_find(tx, queue, id),)).fetchone()
    return None if row is None else stored_job(queue, row)


def queue_of_failed(tx: JobTransaction, id: str) -> str | None:
    """See `JobStore.queue_of_failed`."""
    query = f"""
        SELECT name FROM tenure_job_queues q WHERE app = :app AND (
            q.id = (SELECT queue FROM tenure_jobs WHERE app = :app AND id = :id AND state = {FAILED})
            OR EXISTS (SELECT 1 FROM tenure_jobs INDEXED BY tenure_jobs_imported
                       WHERE queue = q.id AND message_id = :id AND state = {FAILED}))"""
    row = tx.connection.execute(query, {"app": tx.app, "id": id}).fetchone()
    return None if row is None else str(row[0])


def _find(tx: JobTransaction, queue: str, id: str) -> int | None:
    query = f"""SELECT coalesce(
        (SELECT rowid FROM tenure_jobs WHERE app = :app AND id = :id AND +queue = :queue AND state != {HELD}),
        (SELECT rowid FROM tenure_jobs INDEXED BY tenure_jobs_imported
         WHERE queue = :queue AND message_id = :id AND state = {FAILED}))"""
    parameters = {"app": tx.app, "queue": tx.queue_id(queue), "id": id}
    rowid: int | None = tx.connection.execute(query, parameters).fetchone()[0]
    return rowid


def page(tx: JobTransaction, queue: str, state: State, limit: int, after: StoredJob | None) -> list[StoredJob]:
    """See `JobStore.page`."""
    rank, at, id = (-(2**63), -float("inf"), "") if after is None else (-after.priority, after.at, after.id)
    parameters: tuple[object, ...]
    if state == FAILED:
        jobs, parameters = f"{FAILED_JOBS} AND (at, id) > (?, ?) ORDER BY at, id", (at, id)
    else:
        jobs = f"""
            FROM tenure_jobs INDEXED BY tenure_jobs_active
            WHERE {IS_ACTIVE} AND queue = ? AND state = ? AND (rank, at, id) > (?, ?, ?) ORDER BY rank, at, id"""
        parameters = (state.value, rank, at, id)
    # A cursor that is left unfinished would keep its snapshot.
    with closing(tx.connection.execute(f"SELECT {JOB_COLUMNS} {jobs}", (tx.queue_id(queue), *parameters))) as rows:
        return page_of(stored_job(queue, row) for row in islice(rows, limit))


def retry_one(tx: JobTransaction, queue: str, id: str) -> int:
    """Retry the job that `get` finds, if it is failed."""
    return retry_rows(tx, queue, [_find(tx, queue, id)])


def retry_step(tx: JobTransaction, queue: str, since: float | None) -> tuple[int, float]:
    """Retry the oldest jobs that failed before the first step. Return their number and that step's time."""
    since = tx.take_at() if since is None else since
    query = "SELECT id, capacity - waiting - scheduled - running FROM tenure_job_queues WHERE app = ? AND name = ?"
    id, room = tx.connection.execute(query, (tx.app, queue)).fetchone() or (0, 0)
    # A time in the future is from another clock, and so also from before the first step.
    query = f"SELECT rowid {FAILED_JOBS} AND at NOT BETWEEN ? AND ? ORDER BY at, id LIMIT +?"
    rows = tx.connection.execute(query, (id, since, tx.next_at + 1, max(min(room, STEP), 0))).fetchall()
    return retry_rows(tx, queue, [rowid for (rowid,) in rows]), since


def retry_rows(tx: JobTransaction, queue: str, rowids: Sequence[int | None]) -> int:
    """Retry those of the rows that are failed, in order."""
    statement = f"""
        UPDATE tenure_jobs SET at = ?, rank = 0, failures = 0, crashes = 0,
            state = CASE WHEN lock_key IS NULL THEN {READY} ELSE {INCOMING} END
        WHERE rowid = ? AND state = {FAILED}"""
    count = tx.connection.executemany(statement, [(tx.take_at(), rowid) for rowid in rowids]).rowcount
    admit(tx)
    if rowids:
        tx.hint(queue)
    return count


def discard_one(tx: JobTransaction, queue: str, id: str) -> int:
    """Delete the job that `get` finds, if it is failed."""
    statement = f"DELETE FROM tenure_jobs WHERE rowid = ? AND state = {FAILED}"
    return tx.connection.execute(statement, (_find(tx, queue, id),)).rowcount


def discard_step(tx: JobTransaction, queue: str, failed: bool) -> int:
    """Delete up to `STEP` failed or unfinished jobs, and return their number."""
    id = tx.queue_id(queue)
    if failed:
        return _delete_failed(tx, id, STEP)
    count = _delete_active(tx, id, _DELETION_ORDER)
    tx.connection.execute("UPDATE tenure_job_queues SET finished = finished + ? WHERE id = ?", (count, id))
    return count


def delete_step(tx: JobTransaction, queue: str, beat_interval: float) -> bool | None:
    """Delete some of a queue's jobs, and the queue with the last. Return whether it existed, or None to continue."""
    execute, id = tx.connection.execute, tx.queue_id(queue)
    if _delete_active(tx, id, (*_DELETION_ORDER, HELD)) == STEP or _delete_failed(tx, id, STEP) == STEP:
        return None
    is_limited = execute("SELECT 1 FROM tenure_job_queues WHERE id = ? AND max_running IS NOT NULL", (id,)).fetchone()
    if is_limited and queue in by_queue(tx, beat_interval):
        return True
    return execute("DELETE FROM tenure_job_queues WHERE id = ?", (id,)).rowcount > 0


def _delete_active(tx: JobTransaction, queue: int | None, states: Sequence[int]) -> int:
    rows: list[tuple[int, str | None]] = []
    for state in states:
        query = f"SELECT rowid, lock_key FROM tenure_jobs WHERE {IS_ACTIVE} AND state = {state} AND queue = ? LIMIT +?"
        rows += tx.connection.execute(query, (queue, STEP - len(rows)))
    report_ends(tx, [rowid for rowid, _ in rows])
    tx.connection.executemany("DELETE FROM tenure_jobs WHERE rowid = ?", [row[:1] for row in rows])
    pass_on(tx, [key for _, key in rows])
    return len(rows)


def _delete_failed(tx: JobTransaction, queue: int | None, limit: int) -> int:
    statement = f"DELETE FROM tenure_jobs WHERE rowid IN (SELECT rowid {FAILED_JOBS} ORDER BY at, id LIMIT +?)"
    return tx.connection.execute(statement, (queue, limit)).rowcount


def clean_up(tx: JobTransaction) -> Cleanup:
    """See `JobStore.clean_up`."""
    has_more = _purge(tx) | _delete_expired(tx)
    dropped: dict[str, int] = {}
    room = STEP
    query = "SELECT id, name, failed - max_failed FROM tenure_job_queues WHERE app = ? AND failed > max_failed"
    for id, name, excess in tx.connection.execute(query, (tx.app,)).fetchall():
        has_more = has_more or excess > room
        if room:
            dropped[name] = count = _delete_failed(tx, id, min(excess, room))
            tx.connection.execute("UPDATE tenure_job_queues SET dropped = dropped + ? WHERE id = ?", (count, id))
            room -= count
    return Cleanup(dropped, has_more)


def _purge(tx: JobTransaction) -> bool:
    """Delete succeeded jobs, and return whether there may be more."""
    execute, may_go = tx.connection.execute, tx.now - _values.MIN_KEEP_FINISHED
    (oldest,) = execute(f"SELECT min(at) {FINISHED_JOBS}", (tx.app,)).fetchone()
    if oldest is None or oldest > may_go:
        return False
    (count,) = execute(
        f"SELECT count(*) FROM (SELECT 1 {FINISHED_JOBS} LIMIT +?)", (tx.app, _values.MAX_FINISHED + STEP)
    ).fetchone()
    statement = f"""
        DELETE FROM tenure_jobs WHERE rowid IN (SELECT rowid {FINISHED_JOBS} AND at <= ? ORDER BY at LIMIT +?)"""
    deleted = execute(statement, (tx.app, may_go, max(count - _values.MAX_FINISHED, 0))).rowcount
    deleted += execute(statement, (tx.app, tx.now - _values.KEEP_FINISHED, STEP - deleted)).rowcount
    return deleted == STEP


def _delete_expired(tx: JobTransaction) -> bool:
    statement = f"""
        DELETE FROM tenure_jobs WHERE rowid IN (SELECT rowid FROM tenure_jobs INDEXED BY tenure_jobs_results
            WHERE app = ? AND result_expires_at IS NOT NULL AND result_expires_at <= ? LIMIT {STEP})"""
    return tx.connection.execute(statement, (tx.app, tx.now - _values.MIN_KEEP_FINISHED)).rowcount == STEP
