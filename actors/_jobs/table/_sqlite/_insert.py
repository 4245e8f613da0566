"""The SQL of producers."""

import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import batched, chain, groupby
from operator import itemgetter
from typing import Any, Final

from actors._jobs.table._commit_waits import COMMIT_WAIT, RANK_IN_INSERT, renewal
from actors._jobs.table._values import CLOCK_STEP, FORMAT, TIE_GAP, Inserted, NewJob, QueueDeclaration
from leases._sql.sqlite._connection import execute_rows, with_rows
lazy from actors._jobs.table._control import Release

from ._locks import LAST_BLOCKED, LAST_BLOCKED_BY, MUST_WAIT, NEEDS_PLACE, NEWLY_DUE_STATE, admit, pass_on
from ._schema import BLOCKED, READY, SCHEDULED
from ._transaction import TICK, JobTransaction

HAS_ROOM: Final = " AND waiting + scheduled + running < capacity"
_INSERT: Final = """
    INSERT OR IGNORE INTO tenure_jobs (
        app, lock_key, enqueued_at, queue, id, rank, at, scheduled_at, secret, module, trace, unique_key, arguments,
        notify, state, holds)"""
# Without room, the queue is NULL, and the row is ignored like a repeat. A WHERE clause would need a temporary table
# even for one job, and a function such as nullif would need a statement journal.
_TEMPLATE: Final = f""":app, CASE WHEN :lock_key != '' THEN :lock_key END, :now, (
        SELECT id FROM tenure_job_queues WHERE app = :app AND name = :queue{HAS_ROOM}
            AND (SELECT format FROM tenure_job_meta) = {FORMAT}
    ), :id, :rank, {{}}, :scheduled_at, :secret, :module, :trace,
        CASE WHEN :unique_key != '' THEN :unique_key END, :arguments,
        CASE WHEN :notify != '' THEN :notify END, {{}}, {{}}"""
# The ties can have become due while the insert waited for the file.
_AFTER_TIES: Final = f"""(
    WITH RECURSIVE ties(next) AS (
        SELECT :at
        UNION ALL
        SELECT (SELECT at + {2 * TICK} FROM tenure_jobs WHERE state = {SCHEDULED} AND app = :app
            AND at BETWEEN next AND next + {TIE_GAP} AND scheduled_at = :at ORDER BY at DESC LIMIT 1)
        FROM ties WHERE next IS NOT NULL
    )
    SELECT max(max(next), {LAST_BLOCKED_BY.format(f":at + {CLOCK_STEP}")} + {2 * TICK}) FROM ties)"""

INSERT_PARAMETERS: Final = (
    "app", "lock_key", "now", "queue", "id", "rank", "at", "scheduled_at", "secret", "module", "trace", "unique_key",
    "arguments", "notify",
)  # fmt: skip
"""The order in which `insert_statement` returns the values."""
_ARGUMENTS: Final[Callable[[tuple[Any, ...]], bytes]] = itemgetter(INSERT_PARAMETERS.index("arguments"))

_BATCH_ROWS: Final = 32
_MAX_BATCHED_BYTES: Final = 8192
"""The largest arguments in a statement for several jobs. Its temporary table could otherwise spill to a file."""


def _statement(at: str, state: int | str, holds: int | str = 0) -> str:
    """Fill in `_TEMPLATE`, and number its parameters, because binding them by name slows each insert."""
    return f"{_INSERT} VALUES ({_numbered(_TEMPLATE.format(at, state, holds), '?')})"


def _batch_statement(state: int) -> str:
    """Return a statement for `_BATCH_ROWS` jobs, each of which then costs about half as much as by itself."""
    columns = _numbered(_TEMPLATE.format(":at", state, 0), "column")
    return with_rows(f"{_INSERT} SELECT {columns} FROM (VALUES {{}})", _BATCH_ROWS, len(INSERT_PARAMETERS))


def _numbered(text: str, prefix: str) -> str:
    return re.sub(r":(\w+)", lambda name: f"{prefix}{INSERT_PARAMETERS.index(name[1]) + 1}", text)


_INSERT_READY: Final = _statement(":at", READY)
_INSERT_DELAYED: Final = _statement(":at", SCHEDULED)
_INSERT_LOCKED: Final = _statement(
    f"max(:at, {LAST_BLOCKED} + {TICK})", f"CASE WHEN {MUST_WAIT} THEN {BLOCKED} ELSE {READY} END", f"NOT {MUST_WAIT}"
)
_INSERT_AT: Final = _statement(_AFTER_TIES, SCHEDULED)
INSERTS: Final = _INSERT_READY, _INSERT_DELAYED, _INSERT_LOCKED, _INSERT_AT
"""The statements that `insert_statement` can return."""
_BATCH_STATEMENTS: Final = {_INSERT_READY: _batch_statement(READY), _INSERT_DELAYED: _batch_statement(SCHEDULED)}
"""The other statements read the jobs before their own, which the rows of one SELECT cannot see."""

_EXISTS: Final = "SELECT 1 FROM tenure_jobs WHERE app = ? AND id = ?"

_UNRELEASED: Final = f"""SELECT rowid, lock_key, enqueued_at, CASE WHEN {NEEDS_PLACE} THEN {RANK_IN_INSERT} END
    FROM tenure_jobs WHERE app = ? AND id = ? AND +state = {SCHEDULED} AND runs = 0 AND +at > ?"""
_RELEASE_NOW: Final = f"UPDATE tenure_jobs SET at = ?, state = {NEWLY_DUE_STATE} WHERE rowid = ?"
_RELEASE_AT: Final = f"UPDATE tenure_jobs SET at = {_AFTER_TIES} WHERE rowid = :rowid"


def insert_statement(app: str, job: NewJob, now: float, at: float) -> tuple[str, tuple[object, ...]]:
    """Return a statement that inserts one job by itself, and its parameters. It changes no row if anything is amiss."""
    id, queue, data, _, priority, delay, scheduled_at, secret, module, headers, lock_key, unique_key, entity, due = job
    if due is not None and due > now:
        statement, at, scheduled_at = _INSERT_AT, due, due
    elif delay > 0:
        statement, at = _INSERT_DELAYED, at + delay
    else:
        statement, delay = _INSERT_LOCKED if lock_key else _INSERT_READY, 0.0
    if scheduled_at is None:
        scheduled_at = now + delay
    return statement, (
        app, lock_key, now, queue, id, -priority, at, scheduled_at, secret, module, headers, unique_key, data, entity,
    )  # fmt: skip


def insert(tx: JobTransaction, jobs: Sequence[NewJob]) -> list[str]:
    """See `JobStore.insert`."""
    execute = tx.connection.execute
    refused: list[str] = []
    for job in jobs:
        statement = insert_statement(tx.app, job, tx.now, tx.take_at())
        if not execute(*statement).rowcount and not execute(_EXISTS, (tx.app, job.id)).fetchone():
            ensure_queue(tx, job.queue, job.capacity)
            if not execute(*statement).rowcount:
                refused.append(job.id)
                continue
        tx.hint(job.due_hint)  # also for a repeat, whose first call may have sent no hint
    return refused


def insert_all(tx: JobTransaction, jobs: Sequence[NewJob]) -> Inserted:
    """See `JobStore.insert_all`. It decides before it writes, because other calls may share its transaction."""
    execute = tx.connection.execute
    ids: list[str] = []
    missing: dict[str, NewJob] = {}
    by_key: dict[tuple[str, str], str] = {}
    stored = _stored_ids(tx, jobs)
    for job in jobs:
        id = job.id
        is_new = id not in missing and id not in stored
        if job.unique_key:
            key = job.queue, job.unique_key
            if is_new:
                id = by_key.get(key) or _duplicate(tx, job) or id
            by_key.setdefault(key, id)
        if is_new and id == job.id:
            missing[id] = job
        ids.append(id)
    query = "SELECT capacity - waiting - scheduled - running FROM tenure_job_queues WHERE app = ? AND name = ?"
    capacities = {job.queue: job.capacity for job in reversed(missing.values())}
    new_queues: list[str] = []
    for queue, count in Counter([job.queue for job in missing.values()]).items():
        if (found := execute(query, (tx.app, queue)).fetchone()) is None:
            new_queues.append(queue)
        (room,) = found or (capacities[queue],)
        if count > room:
            return Inserted([], queue)
    for queue in new_queues:
        ensure_queue(tx, queue, capacities[queue])
    statements = (insert_statement(tx.app, job, tx.now, tx.take_at()) for job in missing.values())
    runs = groupby(statements, itemgetter(0))
    added = sum(_insert_rows(tx, statement, map(itemgetter(1), run)) for statement, run in runs)
    assert added == len(missing)
    # A repeat sends its hint too, because its first call may have sent none.
    tx.hints |= {job.due_hint: None for job, id in zip(jobs, ids, strict=True) if id == job.id}
    return Inserted(ids)


def _insert_rows(tx: JobTransaction, statement: str, rows: Iterable[tuple[object, ...]]) -> int:
    """Run one of `INSERTS` for each row of parameters, and return the number of new jobs."""
    added, for_batch = 0, _BATCH_STATEMENTS.get(statement)
    for batch in batched(rows, _BATCH_ROWS, strict=False):
        if for_batch and len(batch) == _BATCH_ROWS and max(map(len, map(_ARGUMENTS, batch))) <= _MAX_BATCHED_BYTES:
            added += tx.connection.execute(for_batch, [*chain.from_iterable(batch)]).rowcount
        else:
            added += tx.connection.executemany(statement, batch).rowcount
    return added


def _stored_ids(tx: JobTransaction, jobs: Sequence[NewJob]) -> set[str]:
    """Return the ids of those `jobs` that an earlier try has stored."""
    query = "SELECT id FROM (VALUES {}) CROSS JOIN tenure_jobs ON app = column1 AND id = column2"
    return {id for (id,) in execute_rows(tx.connection, query, [(tx.app, job.id) for job in jobs])}


def release(tx: JobTransaction, jobs: Sequence[Release]) -> None:
    """See `JobControl.release`."""
    execute, keys = tx.connection.execute, list[str | None]()
    for id, queue, delay, due in jobs:
        if (row := execute(_UNRELEASED, (tx.app, id, tx.now)).fetchone()) is not None:
            rowid, lock_key, enqueued_at, rank = row
            keys.append(lock_key)
            if delay is None:
                execute("DELETE FROM tenure_jobs WHERE rowid = ?", (rowid,))
                continue
            at = enqueued_at + delay if due is None else due
            if at <= tx.now:
                execute(_RELEASE_NOW, (tx.take_at() if rank is None else at + rank, rowid))
            elif due is None:
                execute("UPDATE tenure_jobs SET at = ? WHERE rowid = ?", (at + tx.take_at() - tx.now, rowid))
            else:
                execute(_RELEASE_AT, {"app": tx.app, "lock_key": lock_key, "rowid": rowid, "at": due})
            tx.hint(queue if at <= tx.now else None)
    admit(tx)
    pass_on(tx, keys)


def renew(tx: JobTransaction, ids: Sequence[str]) -> dict[str, float]:
    """See `JobControl.renew`. Each query has one row, because every fetch must win the GIL back from a busy thread."""
    execute = tx.connection.execute
    query = f"""SELECT json_group_array(job.rowid) FROM json_each(?) CROSS JOIN tenure_jobs job
        WHERE app = ? AND job.id = value AND +state = {SCHEDULED} AND runs = 0 AND +at < ?"""
    (rowids,) = execute(query, (json.dumps(ids), tx.app, tx.now + COMMIT_WAIT)).fetchone()
    is_found, parameters = "rowid IN (SELECT value FROM json_each(:rowids))", {"rowids": rowids, "now": tx.now}
    execute(f"UPDATE tenure_jobs SET {renewal(':now')} WHERE {is_found}", parameters)
    query = f"SELECT json_group_object(id, printf('%!.17g', scheduled_at)) FROM tenure_jobs WHERE {is_found}"
    return {id: float(due) for id, due in json.loads(execute(query, parameters).fetchone()[0]).items()}


def _duplicate(tx: JobTransaction, job: NewJob) -> str | None:
    """Return the id of the job that stands for this one. A different job that was declined loses its key instead."""
    if (id := find_unique(tx, job.queue, job.unique_key)) is None:
        return None
    statement = """
        UPDATE tenure_jobs SET unique_key = NULL
        WHERE app = ? AND id = ? AND result IS NOT NULL AND (arguments, module) != (?, ?)"""
    return None if tx.connection.execute(statement, (tx.app, id, job.arguments, job.module)).rowcount else id


def find_unique(tx: JobTransaction, queue: str, key: str) -> str | None:
    """Return the id of the job that has a unique key."""
    query = """
        SELECT id FROM tenure_jobs INDEXED BY tenure_jobs_unique
        WHERE queue = (SELECT id FROM tenure_job_queues WHERE app = ? AND name = ?) AND unique_key = ?"""
    row: tuple[str] | None = tx.connection.execute(query, (tx.app, queue, key)).fetchone()
    return None if row is None else row[0]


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
