"""The SQL of lock keys; see "Lock keys" in `actors._jobs.table._protocol`.

A call that makes a job with a key due writes it as `INCOMING`, and ends with `admit`, so no such row is ever committed.
A call that takes a job with a key out of the unfinished states ends with `pass_on`.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from actors._jobs.table._commit_waits import MAX_WAIT, PLACE, WAITS_FOR_COMMIT
from actors._jobs.table._values import CLOCK_STEP, KEEP_CANCELLED

from ._ends import report_ends
from ._schema import BLOCKED, CANCELLED, DUE_STATE, INCOMING, IS_ACTIVE, SCHEDULED, SUSPECT
from ._transaction import TICK, JobTransaction

NEWLY_DUE_STATE: Final = f"CASE WHEN lock_key IS NULL OR holds THEN {DUE_STATE} ELSE {INCOMING} END"

# These take the parameters `app`, `lock_key` and `now`.
_WITH_KEY: Final = f"""FROM tenure_jobs INDEXED BY tenure_jobs_locked
    WHERE +{IS_ACTIVE} AND app = :app AND lock_key = :lock_key"""
_BLOCKED: Final = f"{_WITH_KEY} AND holds = 0 AND state = {BLOCKED}"
_OVERDUE: Final = f"{_WITH_KEY} AND holds = 0 AND state = {SCHEDULED} AND at <= :now"
"""Jobs that are due, although no survey has promoted them yet."""
_HAS_HOLDER: Final = f"EXISTS (SELECT 1 {_WITH_KEY} AND holds = 1)"
_COMMIT_WAITS_BEFORE: Final = f"""{_WITH_KEY} AND holds = 0 AND state = {SCHEDULED}
    AND at < max({{0}}, :now) + {MAX_WAIT} AND {WAITS_FOR_COMMIT} AND {PLACE} < {{0}}"""
"""Jobs that wait for a commit, and whose places are before a time."""
MUST_WAIT: Final = f"""({_HAS_HOLDER} OR EXISTS (SELECT 1 {_OVERDUE})
    OR EXISTS (SELECT 1 {_COMMIT_WAITS_BEFORE.format(":at")}))"""
"""Whether a new job with the parameter `at` is blocked."""
LAST_BLOCKED_BY: Final = f"coalesce((SELECT at {_BLOCKED} AND at <= {{}} ORDER BY at DESC LIMIT 1), 0)"
LAST_BLOCKED: Final = LAST_BLOCKED_BY.format("1e999")

_NEXT_HOLDER: Final = f"""
    SELECT at <= :now + {CLOCK_STEP}, at, rowid, {DUE_STATE}, (SELECT name FROM tenure_job_queues WHERE id = queue)
    FROM tenure_jobs WHERE NOT {_HAS_HOLDER}
    AND rowid IN ((SELECT rowid {_BLOCKED} ORDER BY at LIMIT 1), (SELECT rowid {_OVERDUE} ORDER BY at LIMIT 1))"""
_FIND_COMMIT_WAIT: Final = f"SELECT 1 {_COMMIT_WAITS_BEFORE.format(':at')} LIMIT 1"

NEEDS_PLACE: Final = f"(lock_key IS NOT NULL AND {WAITS_FOR_COMMIT})"
"""Whether a scheduled job returns to its `PLACE` when it becomes due."""


def pass_on(tx: JobTransaction, keys: Iterable[str | None]) -> None:
    """Give each of the keys that is free to the first job that waits for it. It skips None and empty keys."""
    execute = tx.connection.execute
    for key in dict.fromkeys(keys):
        parameters = {"app": tx.app, "lock_key": key, "now": tx.now}
        if key and (candidates := execute(_NEXT_HOLDER, parameters).fetchall()):
            _, at, rowid, state, queue = min(candidates)
            if execute(_FIND_COMMIT_WAIT, {**parameters, "at": at}).fetchone():
                continue
            execute("UPDATE tenure_jobs SET state = ?, holds = 1 WHERE rowid = ?", (state, rowid))
            tx.hint(None if state == SUSPECT else queue)


def admit(tx: JobTransaction) -> None:
    """Make each `INCOMING` job the holder of its key, or else blocked."""
    query = f"SELECT lock_key, rowid FROM tenure_jobs WHERE {IS_ACTIVE} AND state = {INCOMING} ORDER BY at, id"
    statement = f"""
        UPDATE tenure_jobs SET state = {BLOCKED},
            at = CASE WHEN {LAST_BLOCKED} > :now + {CLOCK_STEP} THEN max(at, {LAST_BLOCKED} + {TICK}) ELSE at END
        WHERE rowid = :rowid"""
    if rows := tx.connection.execute(query).fetchall():
        jobs = [{"app": tx.app, "lock_key": key, "now": tx.now, "rowid": rowid} for key, rowid in rows]
        tx.connection.executemany(statement, jobs)
        pass_on(tx, [key for key, _ in rows])


def holder_of(tx: JobTransaction, key: str) -> str:
    """Return the id of the job that holds a key, or an empty string."""
    row = tx.connection.execute(f"SELECT id {_WITH_KEY} AND holds = 1", {"app": tx.app, "lock_key": key}).fetchone()
    return "" if row is None else str(row[0])


def end_as_cancelled(tx: JobTransaction, rowids: Sequence[int]) -> None:
    """Make unfinished jobs `CANCELLED`, tell their entities, and pass their keys on."""
    statement = f"""
        UPDATE tenure_jobs SET state = {CANCELLED}, at = ?, result_expires_at = ?, is_cancelled = 1, owner = NULL,
            holds = 0, unique_key = NULL
        WHERE rowid = ?"""
    tx.connection.executemany(statement, [(tx.take_at(), tx.now + KEEP_CANCELLED, rowid) for rowid in rowids])
    report_ends(tx, rowids)
    query = "SELECT lock_key FROM tenure_jobs WHERE rowid = ?"
    pass_on(tx, [tx.connection.execute(query, (rowid,)).fetchone()[0] for rowid in rowids])
