"""The job tables of a SQLite file. Changing them requires a new `FORMAT`, a migration and a fixture in tests/formats.

They have their own format number, so a release that knows nothing of them keeps working on the same file.
"""

from typing import Final
lazy from sqlite3 import Connection

from actors._jobs.table._control import DELAY_CAUSE
from actors._jobs.table._values import FORMAT, ISOLATE_AFTER, State
from leases import NewerFormat, NotAStore

SCHEDULED: Final = State.SCHEDULED.value
READY: Final = State.READY.value
SUSPECT: Final = State.SUSPECT.value
RUNNING: Final = State.RUNNING.value
INCOMING: Final = State.INCOMING.value
BLOCKED: Final = State.BLOCKED.value
HELD: Final = State.HELD.value
FAILED: Final = State.FAILED.value
SUCCEEDED: Final = State.SUCCEEDED.value
CANCELLED: Final = State.CANCELLED.value

IS_ACTIVE: Final = f"state < {FAILED}"
"""Unfinished or held."""
DUE_STATE: Final = f"CASE WHEN crashes >= {ISOLATE_AFTER} THEN {SUSPECT} ELSE {READY} END"

PACES: Final = """CREATE TABLE IF NOT EXISTS tenure_job_paces (
    app TEXT NOT NULL, name TEXT NOT NULL, pace REAL NOT NULL, PRIMARY KEY (app, name)
) WITHOUT ROWID"""
"""A worker with a rate limit creates it when it joins."""

SCHEMA: Final = (
    "CREATE TABLE tenure_job_meta (format INTEGER NOT NULL)",
    f"INSERT INTO tenure_job_meta VALUES ({FORMAT})",
    """CREATE TABLE tenure_job_queues (
        id INTEGER PRIMARY KEY AUTOINCREMENT,   -- never reused, because succeeded jobs outlive their queue
        app TEXT NOT NULL,
        name TEXT NOT NULL,
        created_at REAL NOT NULL,
        capacity INTEGER NOT NULL,
        max_running INTEGER,
        max_failed INTEGER,
        paused INTEGER NOT NULL DEFAULT 0,
        settings TEXT NOT NULL DEFAULT '',
        finished INTEGER NOT NULL DEFAULT 0,
        dropped INTEGER NOT NULL DEFAULT 0,
        waiting INTEGER NOT NULL DEFAULT 0,     -- this count and the next three are maintained by triggers
        scheduled INTEGER NOT NULL DEFAULT 0,
        running INTEGER NOT NULL DEFAULT 0,
        failed INTEGER NOT NULL DEFAULT 0,
        UNIQUE (app, name)
    )""",
    "CREATE INDEX tenure_job_queues_limited ON tenure_job_queues (app) WHERE max_running IS NOT NULL",
    """CREATE TABLE tenure_job_workers (
        app TEXT NOT NULL,
        id INTEGER NOT NULL,
        name TEXT NOT NULL,
        epoch INTEGER NOT NULL,
        joined_at REAL NOT NULL,
        boot_id TEXT NOT NULL,                  -- the boot that beat and healthy_since refer to
        beat REAL NOT NULL,                     -- uptime, which neither a suspend nor a change of the time affects
        healthy_since REAL NOT NULL,
        presence TEXT NOT NULL,                 -- the id of its presence lock, or empty
        threads INTEGER NOT NULL,
        queues TEXT NOT NULL,                   -- JSON
        PRIMARY KEY (app, id)
    )""",
    # Large values come last, so that reading the others follows no overflow pages.
    """CREATE TABLE tenure_jobs (
        app TEXT NOT NULL,
        id TEXT NOT NULL,
        queue INTEGER NOT NULL,
        state INTEGER NOT NULL,
        rank INTEGER NOT NULL,                  -- the negated priority
        at REAL NOT NULL,
        enqueued_at REAL NOT NULL,
        scheduled_at REAL NOT NULL,
        owner INTEGER,                          -- the worker that runs it, or that it was rescued from
        worker TEXT,                            -- the name of the worker of the last claim
        started_at REAL,
        runs INTEGER NOT NULL DEFAULT 0,
        failures INTEGER NOT NULL DEFAULT 0,
        crashes INTEGER NOT NULL DEFAULT 0,
        is_cancelled INTEGER NOT NULL DEFAULT 0,
        unique_key TEXT,
        lock_key TEXT,
        holds INTEGER NOT NULL DEFAULT 0,       -- whether it holds its lock key
        result_expires_at REAL,
        message_id TEXT,
        source TEXT,                            -- this column and the next three are set only in a held job
        token INTEGER,
        is_failed INTEGER,
        replaced TEXT,                          -- JSON: the failed job that it has replaced
        secret TEXT NOT NULL DEFAULT '',
        module TEXT NOT NULL DEFAULT '',
        trace TEXT NOT NULL DEFAULT '',         -- JSON: trace headers
        notify BLOB,                            -- the entity to tell of its end
        attempts TEXT NOT NULL DEFAULT '[]',    -- JSON
        result BLOB,
        arguments BLOB NOT NULL,
        PRIMARY KEY (app, id)
    )""",
    f"CREATE INDEX tenure_jobs_active ON tenure_jobs (state, queue, rank, at, id) WHERE {IS_ACTIVE}",
    f"CREATE INDEX tenure_jobs_scheduled ON tenure_jobs (app, at) WHERE state = {SCHEDULED}",
    f"CREATE INDEX tenure_jobs_failed ON tenure_jobs (queue, at, id) WHERE state = {FAILED}",
    f"""CREATE INDEX tenure_jobs_finished ON tenure_jobs (app, at)
        WHERE state >= {SUCCEEDED} AND result_expires_at IS NULL""",
    "CREATE INDEX tenure_jobs_results ON tenure_jobs (app, result_expires_at) WHERE result_expires_at IS NOT NULL",
    f"""CREATE INDEX tenure_jobs_delayed ON tenure_jobs (queue, {DELAY_CAUSE}, enqueued_at, at, id)
        WHERE state = {SCHEDULED}""",
    """CREATE INDEX tenure_jobs_kept ON tenure_jobs (queue, state, at, id, result_expires_at)
        WHERE result_expires_at IS NOT NULL""",
    "CREATE INDEX tenure_jobs_imported ON tenure_jobs (queue, message_id) WHERE message_id IS NOT NULL",
    "CREATE UNIQUE INDEX tenure_jobs_unique ON tenure_jobs (queue, unique_key) WHERE unique_key IS NOT NULL",
    # Queries must repeat this condition. Without the plus, the planner would search that range instead of one state.
    f"""CREATE INDEX tenure_jobs_locked ON tenure_jobs (app, lock_key, holds, state, at)
        WHERE lock_key IS NOT NULL AND +{IS_ACTIVE}""",
    # SQLite has one writer at a time, so exact counts cause no contention, and no call has to count rows.
    f"""CREATE TRIGGER tenure_jobs_count_insert AFTER INSERT ON tenure_jobs BEGIN
        UPDATE tenure_job_queues SET
            waiting = waiting + (new.state > {SCHEDULED} AND new.state < {HELD} AND new.state != {RUNNING}),
            scheduled = scheduled + (new.state = {SCHEDULED}),
            running = running + (new.state = {RUNNING}),
            failed = failed + (new.state = {FAILED})
        WHERE id = new.queue;
    END""",
    f"""CREATE TRIGGER tenure_jobs_count_update AFTER UPDATE OF state ON tenure_jobs BEGIN
        UPDATE tenure_job_queues SET
            waiting = waiting + (new.state > {SCHEDULED} AND new.state < {HELD} AND new.state != {RUNNING})
                              - (old.state > {SCHEDULED} AND old.state < {HELD} AND old.state != {RUNNING}),
            scheduled = scheduled + (new.state = {SCHEDULED}) - (old.state = {SCHEDULED}),
            running = running + (new.state = {RUNNING}) - (old.state = {RUNNING}),
            failed = failed + (new.state = {FAILED}) - (old.state = {FAILED})
        WHERE id = new.queue;
    END""",
    f"""CREATE TRIGGER tenure_jobs_count_delete AFTER DELETE ON tenure_jobs WHEN old.state < {SUCCEEDED} BEGIN
        UPDATE tenure_job_queues SET
            waiting = waiting - (old.state > {SCHEDULED} AND old.state < {HELD} AND old.state != {RUNNING}),
            scheduled = scheduled - (old.state = {SCHEDULED}),
            running = running - (old.state = {RUNNING}),
            failed = failed - (old.state = {FAILED})
        WHERE id = old.queue;
    END""",
)

# Duplicates can get in while the unique index is missing. The oldest keeps the key.
_CLEAR_DUPLICATE_KEYS: Final = """UPDATE tenure_jobs SET unique_key = NULL WHERE rowid IN (SELECT job FROM (
    SELECT rowid AS job, row_number() OVER (PARTITION BY queue, unique_key ORDER BY enqueued_at, rowid) AS place
    FROM tenure_jobs WHERE unique_key IS NOT NULL) WHERE place > 1)"""
_RECOUNT: Final = f"""WITH counts AS (SELECT queue, state, count(*) AS n FROM tenure_jobs GROUP BY queue, state)
    UPDATE tenure_job_queues SET (waiting, scheduled, running, failed) = (
        SELECT total(n * (state > {SCHEDULED} AND state < {HELD} AND state != {RUNNING})),
            total(n * (state = {SCHEDULED})), total(n * (state = {RUNNING})), total(n * (state = {FAILED}))
        FROM counts WHERE queue = id)"""
BEFORE_REPAIR: Final = {
    "tenure_jobs_unique": (_CLEAR_DUPLICATE_KEYS,),
    **{f"tenure_jobs_count_{event}": (_RECOUNT,) for event in ("insert", "update", "delete")},
}
"""The statements that correct the rows before an index or a trigger is created again."""


def has_tables(connection: Connection, uid: str) -> bool:
    """Return whether the job tables exist. Raises like `check_format`."""
    if connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'tenure_job_meta'").fetchone() is None:
        return False
    check_format(connection, uid)
    return True


def create_tables(connection: Connection, uid: str) -> None:
    """In a write transaction, create the job tables unless they exist. Raises like `check_format`."""
    if not has_tables(connection, uid):
        for statement in SCHEMA:
            connection.execute(statement)


def check_format(connection: Connection, uid: str) -> None:
    """Raise `NewerFormat` if a newer release has migrated the tables, or `NotAStore` if their format is missing."""
    (found,) = connection.execute("SELECT max(format) FROM tenure_job_meta").fetchone()
    if not isinstance(found, int):
        raise NotAStore(uid, "the table tenure_job_meta is corrupt; restore the file from a backup")
    if found > FORMAT:
        raise NewerFormat(uid, "tenure_job_meta", found, FORMAT)
