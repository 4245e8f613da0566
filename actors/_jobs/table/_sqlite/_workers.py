"""The SQL of a worker's row: joining, heartbeats, leaving, and the rescue of a dead worker's jobs."""

import json
from collections.abc import Collection, Mapping
from typing import Final

from actors._jobs.table._values import (
    ISOLATE_AFTER,
    MAX_SUSPECT_DELAY,
    WORKER_TTL,
    Beat,
    WorkerDeclaration,
    WorkerRecord,
    decode_attempts,
)

from ._claims import Findings, look, promote
from ._locks import end_as_cancelled
from ._rows import add_crash, encode_attempts
from ._schema import DUE_STATE, IS_ACTIVE, PACES, READY, RUNNING, SCHEDULED
lazy from ._transaction import JobTransaction

# Without the plus, the planner would read all jobs of the app.
_IS_RUNNING_ON: Final = f"{IS_ACTIVE} AND state = {RUNNING} AND +app = ? AND owner = ?"
_IS_RECENT: Final = "boot_id = :boot_id AND beat > :uptime - :max_age AND beat <= :uptime"
"""Whether the last beat is less than `max_age` seconds before `uptime`. A later one is from another boot."""


def _recent_within(tx: JobTransaction, seconds: float) -> dict[str, object]:
    """Return the app, and the parameters of `_IS_RECENT`."""
    return {"app": tx.app, "boot_id": tx.boot_id, "uptime": tx.uptime, "max_age": seconds}


def worker_ttl(beat_interval: float) -> float:
    """Return `WORKER_TTL`, or more for a store whose heartbeats are too rare for that."""
    return max(WORKER_TTL, 4 * beat_interval)


def join(
    tx: JobTransaction, worker: WorkerDeclaration, presence: str, epoch: int, claims: Mapping[str, int]
) -> list[str]:
    """See `WorkerSession.join`."""
    execute, key = tx.connection.execute, (tx.app, worker.id)
    if worker.gaps:
        execute(PACES)
    statement = """
        INSERT INTO tenure_job_workers
            (app, id, name, epoch, joined_at, boot_id, beat, healthy_since, presence, threads, queues)
        VALUES (:app, :id, :name, :epoch, :now, :boot_id, :uptime, :uptime, :presence, :threads, :queues)
        ON CONFLICT (app, id) DO UPDATE SET epoch = :epoch, presence = :presence WHERE epoch <= :epoch"""
    row = {
        "app": tx.app,
        "id": worker.id,
        "name": worker.name,
        "epoch": epoch,
        "now": tx.now,
        "boot_id": tx.boot_id,
        "uptime": tx.uptime,
        "presence": presence,
        "threads": worker.threads,
        "queues": json.dumps(worker.queues),
    }
    is_current = execute(statement, row).rowcount > 0
    if is_current:
        _return_jobs(tx, worker.id, claims)
    lost: list[str] = []
    for id, runs in claims.items():
        query = """
            SELECT rowid, state, attempts, (SELECT name FROM tenure_job_queues WHERE id = queue) FROM tenure_jobs
            WHERE app = ? AND owner = ? AND id = ? AND runs = ?"""
        found = execute(query, (*key, id, runs)).fetchone()
        if found is None or not (is_current or found[1] == RUNNING):
            lost.append(id)
        elif found[1] != RUNNING:  # Only a rescue keeps the owner, and its crash is the last record.
            statement = f"""
                UPDATE tenure_jobs SET state = {RUNNING}, crashes = crashes - 1, attempts = ? WHERE rowid = ?
                AND NOT EXISTS (
                    SELECT 1 FROM tenure_job_queues WHERE id = queue AND (running >= max_running OR running >= ?))"""
            attempts = encode_attempts(decode_attempts(found[2])[:-1])
            if not execute(statement, (attempts, found[0], worker.limits.get(found[3]))).rowcount:
                lost.append(id)
    return lost


def beat(
    tx: JobTransaction, worker: WorkerDeclaration, interval: float, finished: Mapping[str, int], had_error: bool
) -> Beat:
    """See `WorkerSession.beat`."""
    execute, ttl = tx.connection.execute, worker_ttl(interval)
    _count_finished(tx, finished)
    statement = f"""
        UPDATE tenure_job_workers
        SET healthy_since = CASE WHEN {_IS_RECENT} AND NOT :had_error THEN healthy_since ELSE :uptime END,
            beat = :uptime, boot_id = :boot_id
        WHERE app = :app AND id = :id"""
    # A gap of exactly two intervals is no gap, although the comparison is strict.
    parameters = {**_recent_within(tx, 2 * interval + 1e-6), "id": worker.id, "had_error": had_error}
    if not execute(statement, parameters).rowcount:
        return Beat(is_member=False, rescued=0)
    query = f"""
        SELECT id FROM tenure_job_workers WHERE app = :app AND NOT ({_IS_RECENT})
        AND (SELECT healthy_since FROM tenure_job_workers WHERE app = :app AND id = :id) <= :uptime - :max_age"""
    dead = execute(query, {**_recent_within(tx, ttl), "id": worker.id}).fetchall()
    _restore_limits(tx, worker, interval)
    return Beat(is_member=True, rescued=sum(_rescue(tx, id) for (id,) in dead))


def _restore_limits(tx: JobTransaction, worker: WorkerDeclaration, interval: float) -> None:
    """Give the worker's limits to the queues of which it is the newest live worker."""
    stored = tx.connection.execute("SELECT name, max_running FROM tenure_job_queues WHERE app = ?", (tx.app,))
    differing = [name for name, limit in stored if worker.limits.get(name, limit) != limit]
    workers = by_queue(tx, interval) if differing else {}
    for name in differing:
        if workers[name][-1].id == worker.id:
            statement = "UPDATE tenure_job_queues SET max_running = ? WHERE app = ? AND name = ?"
            tx.connection.execute(statement, (worker.limits[name], tx.app, name))
            tx.hint()


def leave(tx: JobTransaction, worker: int, finished: Mapping[str, int]) -> None:
    """See `WorkerSession.leave`."""
    _count_finished(tx, finished)
    _return_jobs(tx, worker, {})
    _delete(tx, worker)


def rescue_and_promote(tx: JobTransaction, released: Collection[str]) -> Findings:
    """Do the writes of a survey: rescue the jobs of the workers with these presences, and promote due jobs."""
    for presence in released:
        query = "SELECT id FROM tenure_job_workers WHERE app = ? AND presence = ?"
        for (id,) in tx.connection.execute(query, (tx.app, presence)).fetchall():
            _rescue(tx, id)
    promote(tx)
    return look(tx, with_presences=False)


def by_queue(tx: JobTransaction, beat_interval: float) -> dict[str, list[WorkerRecord]]:
    """Return the live workers of each queue."""
    query = f"""
        SELECT id, name, joined_at, beat, queues FROM tenure_job_workers
        WHERE app = :app AND {_IS_RECENT} ORDER BY joined_at, id"""
    found: dict[str, list[WorkerRecord]] = {}
    for *row, queues in tx.connection.execute(query, _recent_within(tx, worker_ttl(beat_interval))):
        record = WorkerRecord(*row)
        for queue in json.loads(queues):
            found.setdefault(queue, []).append(record)
    return found


def _return_jobs(tx: JobTransaction, worker: int, kept: Mapping[str, int]) -> None:
    """End the claims of a worker, except those with the id and `runs` of an item in `kept`."""
    execute, query = (
        tx.connection.execute,
        f"SELECT rowid, id, runs, is_cancelled FROM tenure_jobs WHERE {_IS_RUNNING_ON}",
    )
    for rowid, id, runs, is_cancelled in execute(query, (tx.app, worker)).fetchall():
        if kept.get(id) != runs:
            if is_cancelled:
                end_as_cancelled(tx, [rowid])
            else:
                execute(f"UPDATE tenure_jobs SET state = {DUE_STATE}, owner = NULL WHERE rowid = ?", (rowid,))
            tx.hint()


def _rescue(tx: JobTransaction, worker: int) -> int:
    query = f"""
        SELECT rowid, at, crashes + 1, worker, started_at, attempts, is_cancelled
        FROM tenure_jobs WHERE {_IS_RUNNING_ON}"""
    rows = tx.connection.execute(f"{query} ORDER BY +id", (tx.app, worker)).fetchall()
    for rowid, old_at, crashes, name, started_at, attempts, _ in rows:
        state, at = READY, old_at
        if crashes >= ISOLATE_AFTER:
            state, at = SCHEDULED, tx.take_at() + min(2 ** (crashes - ISOLATE_AFTER), MAX_SUSPECT_DELAY)
        tx.connection.execute(
            "UPDATE tenure_jobs SET state = ?, at = ?, crashes = ?, attempts = ? WHERE rowid = ?",
            (state, at, crashes, add_crash(attempts, name, started_at, tx.now), rowid),
        )
    end_as_cancelled(tx, [row[0] for row in rows if row[-1]])
    _delete(tx, worker)
    return len(rows)


def _delete(tx: JobTransaction, worker: int) -> None:
    tx.connection.execute("DELETE FROM tenure_job_workers WHERE app = ? AND id = ?", (tx.app, worker))
    tx.hint()


def _count_finished(tx: JobTransaction, finished: Mapping[str, int]) -> None:
    statement = "UPDATE tenure_job_queues SET finished = finished + ? WHERE app = ? AND name = ?"
    tx.connection.executemany(statement, [(count, tx.app, name) for name, count in finished.items() if count])
