"""The SQL of lock keys; see "Lock keys" in `actors._jobs.table._protocol`.

Invariants:
- A `BLOCKED` job's key has a holder, or a job that waits for a commit is ahead of it. Whatever blocks a job, gives a
  key away, or takes a holder or a waiting job out of the line holds `LOCK_KEYS`, and runs `PASS_ON` before it commits.
- With `LOCK_KEYS`, a call waits for no running job, because an exchange locks those first. Before it, a call locks no
  job that lacks its key, because `PASS_ON` waits for those.

Design: An insert takes no lock, because it can be part of a long transaction. It writes `INCOMING`, and the first
survey after its commit admits it. A key goes to the first job in the index, so `PASS_ON` need not wait for that.

Rejected:
- A lock for each key. A survey would need a thousand, and the server has room for only a few thousand in all.
- Looking at keys in the claim, which would read every blocked job.
"""

from typing import Final

from .._commit_waits import MAX_WAIT, PLACE, WAITS_FOR_COMMIT
from .._values import CLOCK_STEP
from ._line_floors import FLOOR_VARIABLES, NEEDS_FLOORS, note_slow_scans, with_floor
from ._sql import (
    BLOCKED,
    DUE_STATE,
    HELD,
    INCOMING,
    REPORT_ENDS,
    SCHEDULED,
    TICK,
    TIME_ORDER,
    WITH_ENTITY,
    helper,
    lock,
)

LOCK_KEYS: Final = lock("tenure_job_workers", "hashtext(app_)")

IN_LINE: Final = f"lock_key IS NOT NULL AND (state < {HELD} OR holds)"
"""The condition of the index on keys."""


_LINE_ORDER: Final = "ORDER BY holds DESC, at, id"

_MAX_DELAYED: Final = 100
"""The most delayed jobs of a key that a search for a due one passes. Only a step of the clock puts one behind them."""


def _line(key: str, holds: str) -> str:
    return f"FROM tenure_jobs WHERE app = app_ AND lock_key = {key} AND {IN_LINE} AND holds = {holds}"


def holder_of(key: str) -> str:
    """Return an expression for the id of the job that holds a key."""
    return f"(SELECT id {_line(key, 'true')} {_LINE_ORDER} LIMIT 1)"


def _first_due(key: str, since: str) -> str:
    return f"""FROM (SELECT ctid, at, state {_line(key, "false")} AND at >= {since} {_LINE_ORDER} LIMIT {_MAX_DELAYED}
            ) ahead WHERE state <> {SCHEDULED} LIMIT 1"""


def first_waiting(key: str, since: str) -> str:
    """Return the clauses that find the first job from the time `since` that waits for a key, be it due or not."""
    return f"{_line(key, 'false')} AND at >= {since} {_LINE_ORDER} LIMIT 1"


def last_due(key: str, since: str) -> str:
    """Return an expression for the time of the last due job that waits for a key, or NULL if that is before `since`."""
    return f"""(SELECT (SELECT at {_line(key, "false")} AND at >= {since} AND state + 0 <> {SCHEDULED}
            ORDER BY holds, at DESC, id DESC LIMIT 1) {_first_due(key, since)})"""


_INDEX: Final = "tenure_jobs_by_lock_key"

_NEXT_HOLDER: Final = helper(
    "next_holder",
    "app_ text, key text",
    "tid",
    with_floor(
        _INDEX,
        "key",
        f"""SELECT at INTO held {_line("key", "true")} AND at >= floor_ {_LINE_ORDER} LIMIT 1;
    SELECT ctid, at, state INTO first {first_waiting("key", "floor_")};""",
        "lowest := least(held, first.at);",
    )
    + f"""
    IF held IS NOT NULL THEN
        RETURN NULL;
    ELSIF first.state = {SCHEDULED} THEN
        SELECT ctid, at INTO due {_first_due("key", "first.at")};
        IF first.at > clock OR due.at > clock + {CLOCK_STEP} THEN
            RETURN due.ctid;
        END IF;
    END IF;
    RETURN first.ctid;""",
    f"held float8; first record; due record; {FLOOR_VARIABLES}",
)

NEEDS_PLACE: Final = f"(lock_key IS NOT NULL AND {WAITS_FOR_COMMIT})"
"""Whether a scheduled job returns to its place when it becomes due. That lowers its time; see `_line_floors`."""


def back_in_line(key: str, place: str, rank: str) -> str:
    """Return an expression for the time of a job that becomes due at `place`, unless the clock has stepped back."""
    return f"coalesce({last_due(key, f'clock + {CLOCK_STEP}')} + {TICK} + {rank}, {place})"


# The search passes the due jobs of the key only while some scheduled job of the app awaits its promotion.
_HAS_NO_COMMIT_WAIT_AHEAD: Final = f"""(
                SELECT at {_line("chosen.lock_key", "false")} AND at < chosen.at + {MAX_WAIT} AND at >= least(clock, (
                    SELECT at FROM tenure_jobs WHERE app = app_ AND state = {SCHEDULED} AND expires_at IS NULL
                        AND at BETWEEN chosen.at AND least(clock, chosen.at + {MAX_WAIT}) {TIME_ORDER} LIMIT 1))
                AND state + 0 = {SCHEDULED} AND {WAITS_FOR_COMMIT} AND {PLACE} < chosen.at
                {_LINE_ORDER} LIMIT 1) IS NULL"""

# A call of `_NEXT_HOLDER` costs several times the scan. Only a delayed job or many dead entries make it necessary.
PASS_ON: Final = note_slow_scans(
    _INDEX,
    "cardinality(keys)",
    f"""WITH holders AS (
            UPDATE tenure_jobs chosen SET holds = true, state = {DUE_STATE} WHERE ctid = ANY (ARRAY(
                SELECT CASE WHEN {NEEDS_FLOORS} THEN {_NEXT_HOLDER}(app_, key) ELSE (
                    SELECT CASE WHEN holds THEN NULL WHEN state = {SCHEDULED} THEN {_NEXT_HOLDER}(app_, key)
                        ELSE ctid END
                    FROM tenure_jobs WHERE app = app_ AND lock_key = key AND {IN_LINE} {_LINE_ORDER} LIMIT 1) END
                FROM unnest(keys) key WHERE key IS NOT NULL)) AND {_HAS_NO_COMMIT_WAIT_AHEAD}
            RETURNING id, queue, state, at)
        SELECT array_agg(id), array_agg(queue), array_agg(state), array_agg(at)
        INTO holder_ids, holder_queues, holder_states, holder_times FROM holders;""",
)
"""Gives each of `keys` that is free to its first due job. The results are NULL if there is none."""

KEY_VARIABLES: Final = """keys text[]; holder_ids text[]; holder_queues text[]; holder_states smallint[];
    holder_times float8[]; entries bigint;"""


def delete_jobs(condition: str) -> str:
    """Return statements that delete jobs, count them in `n`, and pass their keys on.

    They need `LOCK_KEYS`, locks on the jobs, and the variable of `REPORT_ENDS`.
    """
    return f"""SELECT {WITH_ENTITY} INTO reported FROM tenure_jobs WHERE {condition};
        {REPORT_ENDS}
        WITH deleted AS (DELETE FROM tenure_jobs WHERE {condition} RETURNING lock_key)
        SELECT count(*), array_agg(DISTINCT lock_key) INTO n, keys FROM deleted;
        {PASS_ON}"""


_STEP: Final = 1000
_LOOK_AHEAD: Final = 50_000
_COMMIT_TIME: Final = 0.1
"""Seconds for which a job can still appear behind those that a survey has seen."""

INCOMING_JOBS: Final = f"FROM tenure_jobs WHERE app = app_ AND state = {INCOMING} AND expires_at IS NULL"

ADMIT_VARIABLES: Final = f"{KEY_VARIABLES} jobs tid[]; reached float8; seen bigint := 0;"

# Reading a row costs a small fraction of blocking it. So behind many jobs with few keys, it reads on from `looked` for
# other keys, whose jobs need not wait until all of those are blocked.
ADMIT: Final = f"""{LOCK_KEYS}
        SELECT array_agg(ctid), array_agg(DISTINCT lock_key), max(at) INTO jobs, keys, reached
        FROM (SELECT ctid, lock_key, at {INCOMING_JOBS} AND at >= incoming {TIME_ORDER} LIMIT {_STEP}) oldest;
        IF cardinality(jobs) = {_STEP} AND cardinality(keys) < {_STEP // 2} THEN
            SELECT keys || array_agg(lock_key), coalesce(sum(n), 0), CASE WHEN count(*) = {_STEP} THEN max(first)
                WHEN sum(n) = {_LOOK_AHEAD} THEN max(latest) ELSE clock - {_COMMIT_TIME} END
            INTO keys, seen, looked FROM (
                SELECT lock_key, min(at) AS first, max(at) AS latest, count(*) AS n FROM (
                    SELECT lock_key, at {INCOMING_JOBS} AND at >= greatest(reached, looked)
                    {TIME_ORDER} LIMIT {_LOOK_AHEAD}) ahead
                GROUP BY lock_key ORDER BY first LIMIT {_STEP}) others;
        END IF;
        {PASS_ON}
        UPDATE tenure_jobs SET state = {BLOCKED} WHERE ctid = ANY (jobs);
        is_urgent := holder_ids IS NOT NULL OR seen = {_LOOK_AHEAD};
        IF cardinality(jobs) = {_STEP} THEN
            SELECT at INTO incoming {INCOMING_JOBS} AND at >= incoming {TIME_ORDER} LIMIT 1;
        ELSE
            incoming := NULL;
        END IF;"""
"""Admits the oldest jobs from the time `incoming`, and sets that to the time of the first that is left, or NULL.

A job that arrives meanwhile waits for its hint, or else a busy producer would keep a worker surveying without a pause.
`is_urgent` becomes false if the rest will probably be blocked.
"""
