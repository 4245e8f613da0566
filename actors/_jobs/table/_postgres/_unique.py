"""The SQL of unique keys.

A unique index alone would be enough for short inserts. But with `connection=`, an insert is part of an application's
transaction, which can stay open for long. Anybody who inserts the same key would wait for it in the index, and two
transactions that add two keys in opposite orders would deadlock. So nobody ever waits in the index. Two things are
used instead:

- A key's *guard* is an advisory lock, which shows that an open transaction is adding that key.
- A *spare* key is the key, a tab and a suffix. A job gets one if another transaction keeps the guard. The key may then
  have an extra job, which is better than none if that transaction rolls back. At the read committed level, the insert
  first waits up to 0.25 s for that transaction. A serializable transaction can miss a spare, and add yet another job.

Invariants:
- An application's transaction puts a key into the unique index only while it has that key's guard, or has the guard of
  the whole queue to itself. Others only try these locks, so nobody waits for that transaction in the index, and nobody
  is part of a deadlock with it.
- Escaped keys have no control characters, so one range of the index holds a key and its spares. Later enqueues find a
  spare like the key itself.
- `FOR KEY SHARE` keeps a duplicate from being claimed or deleted until the commit, so that its run sees the caller's
  rows. No other change of a job conflicts with that lock.

Design: Overlapping transactions could keep a job locked forever. So a claim that skips an overdue job frees its key,
and the job starts when the transactions that already have it have ended.

Rejected:
- A short `lock_timeout` in the application's transaction. It needs a subtransaction for each call, and the deadlock
  detector of another transaction can fire during any wait.
- A spare key for every job of a transaction. Serializable transactions do not look for spares.
"""

from typing import Final

from ._sql import helper

MAX_GUARDS: Final = 32
"""The keys that a transaction guards one by one. By default, the server has room for 64 locks for each connection."""

PAUSE: Final = 0.01
MAX_PAUSES: Final = 25
"""A transaction waits for the guards of others for this many pauses in all, so that short ones share one job."""

_FREE_AFTER: Final = 1.0
"""Seconds for which a job must have been due before a claim frees its key."""


def guard(*names: str) -> str:
    """Return an expression for the guard of an app and a queue, or of those and a key."""
    return f"hashtextextended(concat_ws(chr(9), 'tenure_jobs'::regclass::oid, {', '.join(names)}), 0)"


def is_unguarded(app: str, queue: str, key: str) -> str:
    """Return the condition that no application's transaction is adding a key. It keeps no lock."""
    guards = guard(app, queue), guard(app, queue, key)
    return " AND ".join(
        f"(CASE WHEN pg_try_advisory_lock_shared({one}) THEN pg_advisory_unlock_shared({one}) ELSE false END)"
        for one in guards
    )


def with_key(app: str, queue: str, key: str) -> str:
    """Return the clauses that find the jobs with a key or one of its spares."""
    return f"""FROM tenure_jobs WHERE app = {app} AND queue = {queue}
                AND unique_key >= {key} AND unique_key < {key} || chr(10)"""


def is_used(app: str, queue: str, key: str) -> str:
    """Return the condition that a job has a key or one of its spares."""
    return f"(SELECT id {with_key(app, queue, key)} ORDER BY unique_key LIMIT 1) IS NOT NULL"


def duplicates(app: str, queue: str, key: str, arguments: str, module: str) -> str:
    """Return a query for the ids of the jobs that can stand for a call. See "Unique keys" in `_protocol`."""
    return f"""SELECT id {with_key(app, queue, key)}
                AND (unique_key = {key} OR result IS NULL
                    OR (arguments, module) IS NOT DISTINCT FROM ({arguments}, {module}))
                ORDER BY unique_key"""


_SKIPPED: Final = "coalesce(current_setting('tenure.skipped', true), '')"


# `SKIP LOCKED` does not report what it skips, and a second scan would slow down every claim. So the claim's scan calls
# this for each unique job that may be locked. If the worker uses floors (see `_floors`), its next claims start their
# scan after this job, so free its key even if it is not overdue.
NOTE_SKIPPED: Final = helper(
    "note_skipped",
    "job tid, at float8, floor_ float8",
    "boolean",
    f"""
    IF (floor_ > 0 OR abs(clock - at) > {_FREE_AFTER}) AND octet_length({_SKIPPED}) < 10000 THEN
        PERFORM set_config('tenure.skipped', concat({_SKIPPED}, ' ', job), true);
    END IF;
    RETURN true;""",
    options="VOLATILE",
)

# The jobs that were claimed are no longer at these places, and those that another worker is claiming are skipped again.
FREE_SKIPPED: Final = f"""IF {_SKIPPED} <> '' THEN
        UPDATE tenure_jobs SET unique_key = NULL WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM tenure_jobs WHERE ctid = ANY (string_to_array(ltrim({_SKIPPED}), ' ')::tid[])
            FOR NO KEY UPDATE SKIP LOCKED));
    END IF;"""
