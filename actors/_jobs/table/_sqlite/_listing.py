"""The queries that find the newest jobs, for `JobControl.newest` and `JobControl.summaries`.

No index has the order of a listing. But each state and priority of a queue has a *range* of an index that does. So
`newest_query` takes a page from each range, and sorts only those jobs. Its cost does not grow with the size of a queue.

One queue usually has jobs in only a few ranges. `summaries` then merges those, which reads no job that it does not
return, apart from one in each range.
"""

from collections.abc import Callable, Iterator
from functools import cache, partial
from heapq import merge
from itertools import islice, starmap
from operator import attrgetter
from typing import Final, NamedTuple, cast
lazy from sqlite3 import Cursor

from actors._jobs.table._control import (
    DELAY_CAUSE,
    JOB_STATES,
    SELECTIONS,
    STATES_WITH_WORKER,
    JobState,
    JobSummary,
    Position,
)
from actors._jobs.table._values import decode_attempts

from ._rows import page_of
from ._schema import FAILED, IS_ACTIVE, SCHEDULED, SUCCEEDED
lazy from ._transaction import JobTransaction

MAX_MERGED: Final = 8
"""The most ranges that `summaries` merges. Each holds a job in memory, and a statement in the connection's cache."""

NAMED_QUEUES: Final = """FROM tenure_job_queues
    WHERE app = :app AND name BETWEEN coalesce(:name, '') AND coalesce(:name, x'')"""
"""The queue `:name`, or all if that is NULL, because a blob sorts after any text. OR would not use the index."""

_WITH_QUEUES: Final = f"WITH queues AS (SELECT id {NAMED_QUEUES})"
_ACTIVE: Final = f"FROM tenure_jobs INDEXED BY tenure_jobs_active WHERE {IS_ACTIVE}"
_BY_AT: Final = "AND at <= {} AND (+at < :below OR +id < :below_id) ORDER BY at DESC, id DESC LIMIT +:limit"

# The recursion reads one job of each rank. It begins below all ranks, and ends with NULL.
_RANKS: Final = f"""
    WITH RECURSIVE ranks(queue_id, state_number, state_name, job_rank) AS (
        SELECT id, column1, column2, -1e300 FROM queues, (VALUES {{}})
        UNION ALL
        SELECT queue_id, state_number, state_name,
            (SELECT min(rank) {_ACTIVE} AND state = state_number AND queue = queue_id AND rank > job_rank)
        FROM ranks WHERE job_rank IS NOT NULL)
    SELECT * FROM ranks WHERE job_rank > -1e300"""
_UNRANKED: Final = "SELECT id AS queue_id, {} AS state_number, '{}' AS state_name, NULL AS job_rank FROM queues"

_OF_RANK: Final = f"""{_ACTIVE} AND state = {{state}} AND queue = {{queue}} AND rank = {{rank}}
    {_BY_AT.format(f"CASE {{state}} WHEN {SCHEDULED} THEN min(:now, :below) ELSE :below END")}"""
_FAILED: Final = f"""FROM tenure_jobs INDEXED BY tenure_jobs_failed
    WHERE state = {FAILED} AND queue = {{queue}} {_BY_AT.format(":below")}"""
_KEPT: Final = f"""FROM tenure_jobs INDEXED BY tenure_jobs_kept
    WHERE queue = {{queue}} AND state = {{state}} AND result_expires_at IS NOT NULL AND +result_expires_at > :now
    {_BY_AT.format(":below")}"""
_ALL_WITHOUT_RESULT: Final = f"""FROM tenure_jobs INDEXED BY tenure_jobs_finished
    WHERE state >= {SUCCEEDED} AND result_expires_at IS NULL AND app = :app"""
_WITHOUT_RESULT: Final = f"{_ALL_WITHOUT_RESULT} AND queue IN queues {_BY_AT.format(':below')}"

# These are the fields of `JobSummary` from `id` on, in order. Reading columns is the largest cost of a listing, so the
# query for a range omits those that all its jobs share or that none needs.
_SUMMARY: Final = "id, at, enqueued_at, scheduled_at, secret, arguments, nullif(attempts, '[]')"
_LAST_ATTEMPT: Final = ", worker, started_at"
_SORTED_SUMMARIES: Final = f"""SELECT state_name, time != at, -rank, {_SUMMARY}{_LAST_ATTEMPT}
    FROM ({{}}) CROSS JOIN tenure_jobs ON tenure_jobs.rowid = wanted"""

_FAILED_ATTEMPTS: Final = attrgetter("failed_attempts")


class _Ranges(NamedTuple):
    """The ranges that one query can read."""

    keys: str
    """A query for the `queue_id`, `state_number`, `state_name` and `job_rank` of each range."""
    jobs: str
    """The clauses that select a page from one range, with the fields `queue`, `state` and `rank` to format."""
    time: str = "at"
    """The column for `Position.time`."""
    superset: str = ""
    """Clauses for a superset of the range, if finding its first job would mean reading those of other queues."""

    @property
    def correlated_jobs(self) -> str:
        """`jobs` for a subquery that runs for each row of `keys`."""
        return self.jobs.format(queue="queue_id", state="state_number", rank="job_rank")


def _not_due(cause: int) -> str:
    return f"""FROM tenure_jobs INDEXED BY tenure_jobs_delayed
        WHERE state = {SCHEDULED} AND queue = {{queue}} AND +at > :now AND {DELAY_CAUSE} = {cause}
            AND (enqueued_at, at, id) < (:time, :at, :id)
        ORDER BY enqueued_at DESC, at DESC, id DESC LIMIT +:limit"""


@cache
def _ranges_of(state: JobState | None) -> list[_Ranges]:
    """Return the ranges that can have jobs in `state`."""
    found: list[_Ranges] = []
    active: list[str] = []
    for name in JOB_STATES if state is None else (state,):
        states, causes = SELECTIONS[name]
        for one in states:
            keys = _UNRANKED.format(one.value, name)
            if one < FAILED:
                active.append(f"({one.value}, '{name}')")
            else:
                found.append(_Ranges(keys, _FAILED if one == FAILED else _KEPT))
            if one == SUCCEEDED:  # One range serves all queues. If none exists, it must not be read to its end.
                found.append(_Ranges(f"{keys} LIMIT 1", _WITHOUT_RESULT, superset=_ALL_WITHOUT_RESULT))
        found += [_Ranges(_UNRANKED.format(SCHEDULED, name), _not_due(cause), "enqueued_at") for cause in causes]
    if active:
        found.append(_Ranges(_RANKS.format(", ".join(active)), _OF_RANK))
    return found


@cache
def newest_query(outer: str, state: JobState | None) -> str:
    """Return `outer` around a query for the newest jobs, in order, which gives each one's row id as `wanted`.

    `outer` must keep that order with a CROSS JOIN. ORDER BY would read all arguments before the first row.
    """
    pages = (
        f"""SELECT job.{ranges.time} AS time, job.at AS listed_at, job.id AS listed_id, job.rowid AS wanted, state_name
        FROM ({ranges.keys}) CROSS JOIN tenure_jobs AS job ON job.rowid IN (SELECT rowid {ranges.correlated_jobs})"""
        for ranges in _ranges_of(state)
    )
    return outer.format(f"""{_WITH_QUEUES} SELECT * FROM ({" UNION ALL ".join(pages)})
        ORDER BY time DESC, listed_at DESC, listed_id DESC LIMIT +:limit""")


def newest_parameters(tx: JobTransaction, queue: str | None, limit: int, after: Position) -> dict[str, object]:
    """Return the parameters of `newest_query`."""
    below, below_id = after.limit_for_at()
    bounds = {"time": after.time, "at": after.at, "id": after.id, "below": below, "below_id": below_id}
    return {"app": tx.app, "name": queue, "now": tx.now, "limit": limit, **bounds}


def summaries(tx: JobTransaction, queue: str, state: JobState | None, limit: int, after: Position) -> list[JobSummary]:
    """See `JobControl.summaries`."""
    cursors: list[Cursor] = []
    parts: list[Iterator[JobSummary]] = []
    try:
        for query, parameters, make_summary in _sorted_parts(tx, state, newest_parameters(tx, queue, limit, after)):
            cursors.append(cursor := tx.connection.execute(query, parameters))
            parts.append(starmap(make_summary, cursor))
        key = JobSummary.position_tuple
        page = page_of(parts[0] if len(parts) == 1 else islice(merge(*parts, key=key, reverse=True), limit))
    finally:
        for cursor in cursors:
            cursor.close()
    for job in filter(_FAILED_ATTEMPTS, page):  # Decoding the JSON in place is faster than copying each row.
        job.failed_attempts = decode_attempts(cast("str", job.failed_attempts))
    return page


def _sorted_parts(
    tx: JobTransaction, state: JobState | None, parameters: dict[str, object]
) -> Iterator[tuple[str, dict[str, object], Callable[..., JobSummary]]]:
    """Yield queries, each with its parameters and the function that converts its rows.

    Each is in the order of the listing, and together they cover its page.
    """
    occupied = tx.connection.execute(_occupied_query(state), parameters).fetchall()
    if len(occupied) > MAX_MERGED:
        yield newest_query(_SORTED_SUMMARIES, state), parameters, JobSummary
        return
    kinds = _ranges_of(state)
    for number, (index, queue_id, state_number, state_name, rank) in enumerate(occupied):
        ranges = kinds[int(index)]
        query = _range_query(ranges, number, with_priority=rank is None, with_worker=state_name in STATES_WITH_WORKER)
        keys = {"queue": queue_id, "state": state_number, "rank": rank}
        make_summary = partial(JobSummary, state_name, ranges.time != "at")
        yield query, parameters | keys, make_summary if rank is None else partial(make_summary, -rank)


@cache
def _occupied_query(state: JobState | None) -> str:
    """Return a query for the ranges that may have a job for the page, as their indexes in `_ranges_of` and keys."""
    parts = (
        f"SELECT {index}, * FROM ({ranges.keys}) WHERE EXISTS (SELECT 1 {ranges.superset or ranges.correlated_jobs})"
        for index, ranges in enumerate(_ranges_of(state))
    )
    return f"{_WITH_QUEUES} {' UNION ALL '.join(parts)} LIMIT {MAX_MERGED + 1}"


@cache
def _range_query(ranges: _Ranges, number: int, *, with_priority: bool, with_worker: bool) -> str:
    """Return a query for the summaries in one range.

    Those that are open together need different numbers, because `sqlite3` caches only one statement for each text.
    """
    columns = ("-rank, " if with_priority else "") + _SUMMARY + (_LAST_ATTEMPT if with_worker else "")
    # Without the plus, SQLite would compile the statement again for each state, to choose a partial index.
    jobs = ranges.jobs.format(queue=":queue", state="+:state", rank=":rank")
    return f"{_WITH_QUEUES} SELECT {columns} {jobs} -- {number}"
