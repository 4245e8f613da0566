"""The SQL of producers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from leases._jobs._values import FORMAT

from ._schema import READY, SCHEDULED

if TYPE_CHECKING:
    from collections.abc import Sequence

    from leases._jobs._values import NewJob, QueueDeclaration

    from ._transaction import JobTransaction

# Without room, the queue is NULL, and the row is ignored like a repeat. A SELECT would need a temporary table.
INSERT: Final = f"""
    INSERT OR IGNORE INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments)
    VALUES (?1, ?3, (
        SELECT id FROM tenure_job_queues WHERE app = ?1 AND name = ?2 AND waiting + scheduled + running < capacity
            AND (SELECT format FROM tenure_job_meta) = {FORMAT}
    ), ?4, ?5, ?6, ?7, ?8, ?9, ?10)"""
"""Inserts one job by itself. If it changes no row, `insert` finds out why."""

_EXISTS: Final = "SELECT 1 FROM tenure_jobs WHERE app = ? AND id = ?"


def insert_parameters(app: str, job: NewJob, now: float, at: float) -> tuple[object, ...]:
    """Return the parameters of `INSERT`."""
    state, delay = (SCHEDULED, job.delay) if job.delay > 0 else (READY, 0.0)
    scheduled_at = now + delay if job.scheduled_at is None else job.scheduled_at
    return app, job.queue, job.id, state, -job.priority, at + delay, now, scheduled_at, job.secret, job.arguments


def hint_for(job: NewJob) -> str | None:
    """Return the hint for a new job. A delayed one needs a survey, which finds the next due time."""
    return None if job.delay > 0 else job.queue


def insert(tx: JobTransaction, jobs: Sequence[NewJob]) -> list[str]:
    """See `JobStore.insert`."""
    execute = tx.connection.execute
    refused: list[str] = []
    for job in jobs:
        parameters = insert_parameters(tx.app, job, tx.now, tx.take_at())
        if not execute(INSERT, parameters).rowcount and not execute(_EXISTS, (tx.app, job.id)).fetchone():
            ensure_queue(tx, job.queue, job.capacity)
            if not execute(INSERT, parameters).rowcount:
                refused.append(job.id)
                continue
        tx.hint(hint_for(job))  # also for a repeat, whose first call may have sent no hint
    return refused


def ensure_queue(tx: JobTransaction, name: str, capacity: int, max_running: int | None = None) -> int:
    """Create a queue if it is missing, and return its id."""
    statement = "INSERT INTO tenure_job_queues (app, name, created_at, capacity, max_running) VALUES (?, ?, ?, ?, ?)"
    id = tx.queue_id(name) or tx.connection.execute(statement, (tx.app, name, tx.now, capacity, max_running)).lastrowid
    assert id is not None
    return id


def differing(tx: JobTransaction, queues: Sequence[QueueDeclaration]) -> list[QueueDeclaration]:
    """Return the declarations that `declare` would write."""
    rows = tx.connection.execute("SELECT name, capacity, max_running FROM tenure_job_queues WHERE app = ?", (tx.app,))
    stored = {name: (capacity, max_running) for name, capacity, max_running in rows}
    return [
        queue
        for queue in queues
        if queue.name not in stored or (queue.is_served and stored[queue.name] != (queue.capacity, queue.max_running))
    ]


def declare(tx: JobTransaction, queues: Sequence[QueueDeclaration]) -> None:
    """See `JobStore.declare`."""
    for queue in queues:
        id = ensure_queue(tx, queue.name, queue.capacity, queue.max_running)
        if queue.is_served:
            statement = "UPDATE tenure_job_queues SET capacity = ?, max_running = ? WHERE id = ?"
            tx.connection.execute(statement, (queue.capacity, queue.max_running, id))
            tx.hint()
