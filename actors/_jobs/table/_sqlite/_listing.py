"""The query that finds the newest jobs, for `JobControl.newest` and `JobControl.summaries`.

No index has the order of a listing. But each state and priority of a queue has a *range* of an index that does. So the
query takes a page from each range, and sorts only those jobs. Its cost does not grow with the size of a queue.
"""

from __future__ import annotations

from contextlib import closing
from functools import cache
from itertools import starmap
from typing import TYPE_CHECKING, Final, cast

from actors._jobs.table._control import DELAY_CAUSE, JOB_STATES, SELECTIONS, JobSummary
from actors._jobs.table._values import decode_attempts

from ._rows import page_of
from ._schema import FAILED, IS_ACTIVE, SCHEDULED, SUCCEEDED

if TYPE_CHECKING:
    from collections.abc import Iterator

    from actors._jobs.table._control import JobState, Position

    from ._transaction import JobTransaction

NAMED_QUEUES: Final = """FROM tenure_job_queues
    WHERE app = :app AND name BETWEEN coalesce(:name, '') AND coalesce(:name, x'')"""
"""The queue `:name`, or all if that is NULL, because a blob sorts after any text. OR would not use the index."""

_ACTIVE: Final = f"FROM tenure_jobs INDEXED BY tenure_jobs_active WHERE {IS_ACTIVE} AND state = state_number"
_BY_AT: Final = "AND at <= {} AND (+at < :below OR +id < :below_id) ORDER BY at DESC, id DESC LIMIT +:limit"

# The recursion reads one job of each rank. It begins below all ranks, and ends with NULL.
_RANKS: Final = f"""
    WITH RECURSIVE ranks(queue_id, state_number, state_name, job_rank) AS (
        SELECT id, column1, column2, -1e300 FROM queues, (VALUES {{}})
        UNION ALL
        SELECT queue_id, state_number, state_name, (SELECT min(rank) {_ACTIVE} AND queue = queue_id AND rank > job_rank)
        FROM ranks WHERE job_rank IS NOT NULL)
    SELECT * FROM ranks WHERE job_rank > -1e300"""
_OF_RANK: Final = f"""{_ACTIVE} AND queue = queue_id AND rank = job_rank
    {_BY_AT.format(f"CASE state_number WHEN {SCHEDULED} THEN min(:now, :below) ELSE :below END")}"""
_FAILED: Final = f"""FROM tenure_jobs INDEXED BY tenure_jobs_failed
    WHERE state = {FAILED} AND queue = queues.id {_BY_AT.format(":below")}"""
_KEPT: Final = f"""FROM tenure_jobs INDEXED BY tenure_jobs_kept
    WHERE queue = queues.id AND state = {{}} AND result_expires_at IS NOT NULL AND +result_expires_at > :now
    {_BY_AT.format(":below")}"""
_NOT_DUE: Final = f"""FROM tenure_jobs INDEXED BY tenure_jobs_delayed
    WHERE state = {SCHEDULED} AND queue = queues.id AND +at > :now AND {DELAY_CAUSE} = {{}}
        AND (enqueued_at, at, id) < (:time, :at, :id)
    ORDER BY enqueued_at DESC, at DESC, id DESC LIMIT +:limit"""
_WITHOUT_RESULT: Final = f"""FROM tenure_jobs INDEXED BY tenure_jobs_finished
    WHERE state >= {SUCCEEDED} AND result_expires_at IS NULL AND app = :app AND queue IN queues
    {_BY_AT.format(":below")}"""

# The columns are the fields of `JobSummary`, in order.
_SUMMARIES: Final = """
    SELECT id, state_name, time, at, enqueued_at, scheduled_at, -rank, secret, arguments, worker, started_at,
        nullif(attempts, '[]')
    FROM ({}) CROSS JOIN tenure_jobs ON tenure_jobs.rowid = wanted"""


def _pages(state: JobState | None) -> Iterator[str]:
    """Yield the queries for a page from each range that has jobs in `state`."""

    def page(ranges: str, jobs: str, state_name: str, time: str = "at") -> str:
        return f"""
            SELECT job.{time} AS time, job.at AS listed_at, job.id AS listed_id, job.rowid AS wanted,
                {state_name} AS state_name
            FROM {ranges} CROSS JOIN tenure_jobs AS job ON job.rowid IN (SELECT rowid {jobs})"""

    active: list[str] = []
    for name in JOB_STATES if state is None else (state,):
        states, causes = SELECTIONS[name]
        for one in states:
            if one < FAILED:
                active.append(f"({one.value}, '{name}')")
            else:
                yield page("queues", _FAILED if one == FAILED else _KEPT.format(one.value), f"'{name}'")
            if one == SUCCEEDED:  # One range serves all queues. If none exists, it must not be read to its end.
                yield page("(SELECT 1 FROM queues LIMIT 1)", _WITHOUT_RESULT, f"'{name}'")
        for cause in causes:
            yield page("queues", _NOT_DUE.format(cause), f"'{name}'", "enqueued_at")
    if active:
        yield page(f"({_RANKS.format(', '.join(active))})", _OF_RANK, "state_name")


@cache
def newest_query(outer: str, state: JobState | None) -> str:
    """Return `outer` around a query for the newest jobs, in order, which gives each one's row id as `wanted`.

    `outer` must keep that order with a CROSS JOIN. ORDER BY would read all arguments before the first row.
    """
    return outer.format(f"""
        WITH queues AS (SELECT id {NAMED_QUEUES})
        SELECT * FROM ({" UNION ALL ".join(_pages(state))})
        ORDER BY time DESC, listed_at DESC, listed_id DESC LIMIT +:limit""")


def newest_parameters(tx: JobTransaction, queue: str | None, limit: int, after: Position) -> dict[str, object]:
    """Return the parameters of `newest_query`."""
    below, below_id = after.limit_for_at()
    bounds = {"time": after.time, "at": after.at, "id": after.id, "below": below, "below_id": below_id}
    return {"app": tx.app, "name": queue, "now": tx.now, "limit": limit, **bounds}


def summaries(tx: JobTransaction, queue: str, state: JobState | None, limit: int, after: Position) -> list[JobSummary]:
    """See `JobControl.summaries`."""
    query, parameters = newest_query(_SUMMARIES, state), newest_parameters(tx, queue, limit, after)
    with closing(tx.connection.execute(query, parameters)) as rows:
        page = page_of(starmap(JobSummary, rows))
    for job in page:  # Decoding the JSON in place is faster than copying each row.
        job.failed_attempts = decode_attempts(cast("str", job.failed_attempts)) if job.failed_attempts else ()
    return page
