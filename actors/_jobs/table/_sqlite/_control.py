"""`JobControl` on SQLite, and its SQL."""

from collections.abc import Mapping, Sequence
from contextlib import closing
from math import inf
from typing import Any, Final, final

from actors._jobs.table._control import (
    DECLINED,
    DELAY_CAUSE,
    DURATION_SAMPLE,
    RECENT,
    RETRYING,
    WHOLE,
    Action,
    JobDetails,
    JobState,
    JobSummary,
    Position,
    QueueOverview,
    Release,
    add_totals,
)
from lifecycle._util._struct import replace

from ._admin import FAILED_JOBS, FINISHED_JOBS, first_due, retry_one, retry_rows
from ._insert import ensure_queue, release, renew
from ._listing import NAMED_QUEUES, newest_parameters, newest_query, summaries
from ._locks import NEWLY_DUE_STATE, admit, end_as_cancelled, holder_of
from ._rows import JOB_COLUMNS, page_of, stored_job
from ._schema import BLOCKED, CANCELLED, FAILED, HELD, READY, RUNNING, SCHEDULED, SUCCEEDED, SUSPECT
from ._workers import by_queue
lazy from ._transaction import JobTransaction, Runner

_NOT_DUE: Final = f"FROM tenure_jobs WHERE state = {SCHEDULED} AND queue = ? AND +at > ? AND {DELAY_CAUSE} = ?"
# The state is no parameter, because SQLite would prepare the statement again for each value, to choose a partial index.
_KEPT_JOBS: Final = """
    FROM tenure_jobs WHERE queue = ? AND state = {} AND result_expires_at IS NOT NULL AND +result_expires_at > ?"""
# CROSS JOIN keeps the order of the inner query. ORDER BY would read all arguments before the first row.
_DETAILS: Final = f"""
    SELECT wanted, queue_name, worker, started_at, is_cancelled, result_expires_at, runs, length(arguments),
        CASE WHEN :with_result OR state != {SUCCEEDED} THEN result END,
        {JOB_COLUMNS.replace("arguments", "CASE WHEN length(arguments) <= :prefix THEN arguments ELSE x'' END")}
    FROM ({{}})
        CROSS JOIN tenure_jobs ON tenure_jobs.rowid = wanted
        CROSS JOIN (SELECT id AS queue_id, name AS queue_name FROM tenure_job_queues) ON queue_id = queue
    WHERE result_expires_at IS NULL OR result_expires_at > :now"""
_BY_ID: Final = _DETAILS.format(
    f"SELECT rowid AS wanted FROM tenure_jobs WHERE app = :app AND id = :id AND state != {HELD}"
)
_OLDEST_FAILED: Final = _DETAILS.format(f"""
    SELECT rowid AS wanted {FAILED_JOBS.replace("?", ":queue")}
    AND (at, id) > (:at, :id) ORDER BY at, id LIMIT +:limit""")


@final
class SqliteControl:
    """A `JobControl`, whose docstrings apply."""

    def __init__(self, runner: Runner) -> None:
        self._runner = runner

    async def find(self, id: str, *, prefix: int = WHOLE) -> JobDetails | None:
        return await self._runner.read("get", _find, id, prefix)

    async def newest(
        self, queue: str | None, state: JobState | None, limit: int, after: Position, prefix: int = WHOLE
    ) -> list[JobDetails]:
        return await self._runner.read("list", _newest, queue, state, limit, after, prefix)

    async def summaries(self, queue: str, state: JobState | None, limit: int, after: Position) -> list[JobSummary]:
        return await self._runner.read("list", summaries, queue, state, limit, after)

    async def oldest_failed(self, queue: str, limit: int, after: Position, prefix: int = WHOLE) -> list[JobDetails]:
        return await self._runner.read("list", _oldest_failed, queue, limit, after, prefix)

    async def change(self, action: Action, queue: str, jobs: Sequence[JobDetails]) -> int:
        return await self._runner.write(action, _change, action, queue, [*jobs])

    async def cancel(self, queue: str, ids: Sequence[str]) -> int:
        return await self._runner.write("cancel", _cancel, queue, [*dict.fromkeys(ids)])

    async def release(self, jobs: Sequence[Release]) -> None:
        await self._runner.write("enqueue", release, [*jobs], is_durable=False)

    async def renew(self, ids: Sequence[str]) -> dict[str, float]:
        return await self._runner.write("enqueue", renew, [*ids], is_durable=False)

    async def retry(self, queue: str, id: str) -> bool:
        return bool(await self._runner.write("retry", retry_one, queue, id))

    async def has_room(self, queue: str) -> bool:
        return await self._runner.read("retry", _has_room, queue)

    async def set_paused(self, queue: str, capacity: int, *, is_paused: bool) -> None:
        await self._runner.write("pause" if is_paused else "resume", _set_paused, queue, capacity, is_paused)

    async def overview(self, queue: str | None, *, with_counts: bool) -> list[QueueOverview]:
        return await self._runner.read("queues", _overview, queue, with_counts, self._runner.beat_interval)


def _find(tx: JobTransaction, id: str, prefix: int) -> JobDetails | None:
    found = _page(tx, _BY_ID, {"app": tx.app, "id": id}, prefix, with_result=True)
    return found[0] if found else None


def _details(tx: JobTransaction, row: Sequence[Any], prefix: int) -> JobDetails:
    """Convert a row of `_DETAILS`."""
    rowid, queue, worker, started_at, is_cancelled, expires_at, runs, size, result, *columns = row
    if size > prefix > 0:  # `substr` would read the whole value.
        with tx.connection.blobopen("tenure_jobs", "arguments", rowid, readonly=True) as arguments:
            columns[-1] = arguments.read(prefix)
    job = stored_job(queue, columns)
    return JobDetails(
        job=job,
        now=tx.now,
        worker=worker if job.state in (RUNNING, SUCCEEDED) else "",
        started_at=started_at,
        is_cancelled=bool(is_cancelled),
        result=result or b"",
        holder=holder_of(tx, job.lock_key) if job.lock_key and job.state < HELD and not job.holds else "",
        expires_at=expires_at,
        runs=runs,
        size=size,
    )


def _newest(
    tx: JobTransaction, queue: str | None, state: JobState | None, limit: int, after: Position, prefix: int
) -> list[JobDetails]:
    return _page(tx, newest_query(_DETAILS, state), newest_parameters(tx, queue, limit, after), prefix)


def _oldest_failed(tx: JobTransaction, queue: str, limit: int, after: Position, prefix: int) -> list[JobDetails]:
    parameters = {"queue": tx.queue_id(queue), "at": after.at, "id": after.id, "limit": limit}
    return _page(tx, _OLDEST_FAILED, parameters, prefix)


def _page(
    tx: JobTransaction, query: str, parameters: Mapping[str, object], prefix: int, *, with_result: bool = False
) -> list[JobDetails]:
    """Read jobs with `_DETAILS` up to `MAX_PAGE_BYTES`, except those that have expired or have outlived their queue."""
    parameters = {**parameters, "with_result": with_result, "now": tx.now, "prefix": prefix}
    with closing(tx.connection.execute(query, parameters)) as rows:
        return page_of((_details(tx, row, prefix) for row in rows), lambda found: found.job.arguments)


def _cancel(tx: JobTransaction, queue: str, ids: Sequence[str]) -> int:
    execute, queue_id = tx.connection.execute, tx.queue_id(queue)
    query = f"SELECT rowid, state FROM tenure_jobs WHERE app = ? AND id = ? AND +queue = ? AND +state < {HELD}"
    rows = [row for id in ids for row in execute(query, (tx.app, id, queue_id)).fetchall()]
    if running := [(rowid,) for rowid, state in rows if state == RUNNING]:
        tx.connection.executemany("UPDATE tenure_jobs SET is_cancelled = 1 WHERE rowid = ?", running)
        tx.hint()
    end_as_cancelled(tx, [rowid for rowid, state in rows if state != RUNNING])
    return len(rows)


def _change(tx: JobTransaction, action: Action, queue: str, jobs: Sequence[JobDetails]) -> int:
    execute, queue_id = tx.connection.execute, tx.queue_id(queue)
    query = f"""
        SELECT rowid, id, state, at FROM tenure_jobs
        WHERE app = :app AND id = :id AND +queue = :queue AND runs = :runs
            AND (state = {RUNNING}) = (:state = {RUNNING})
            AND (+state < {HELD} AND :state < {HELD} OR +state = :state)"""
    seen = [
        {"app": tx.app, "id": each.job.id, "queue": queue_id, "runs": each.runs, "state": each.job.state.value}
        for each in jobs
    ]
    rows = [row for parameters in seen for row in execute(query, parameters).fetchall()]
    if action == "cancel":
        return _cancel(tx, queue, [id for _, id, _, _ in rows])
    failed = [rowid for rowid, _, state, _ in rows if state == FAILED]
    if action == "discard":
        tx.connection.executemany("DELETE FROM tenure_jobs WHERE rowid = ?", [(rowid,) for rowid in failed])
        return len(failed)
    if delayed := [(tx.take_at(), rowid) for rowid, _, state, at in rows if state == SCHEDULED and at > tx.now]:
        tx.connection.executemany(f"UPDATE tenure_jobs SET at = ?, state = {NEWLY_DUE_STATE} WHERE rowid = ?", delayed)
        admit(tx)
        tx.hint()
    return len(delayed) + retry_rows(tx, queue, failed)


def _has_room(tx: JobTransaction, queue: str) -> bool:
    query = f"SELECT 1 {NAMED_QUEUES} AND waiting + scheduled + running >= capacity"
    return tx.connection.execute(query, {"app": tx.app, "name": queue}).fetchone() is None


def _set_paused(tx: JobTransaction, queue: str, capacity: int, is_paused: bool) -> None:
    statement = "UPDATE tenure_job_queues SET paused = ? WHERE id = ?"
    tx.connection.execute(statement, (is_paused, ensure_queue(tx, queue, capacity)))
    tx.hint()


def _overview(tx: JobTransaction, name: str | None, with_counts: bool, beat_interval: float) -> list[QueueOverview]:
    execute, workers = tx.connection.execute, by_queue(tx, beat_interval)
    query = f"SELECT id, name, paused, max_running, running {NAMED_QUEUES} ORDER BY name"
    found: dict[int, QueueOverview] = {}
    for id, queue, paused, max_running, running in execute(query, {"app": tx.app, "name": name}).fetchall():
        serving = tuple(workers.get(queue, ()))
        each = QueueOverview(
            name=queue, is_paused=bool(paused), max_running=max_running, running=running, workers=serving
        )
        found[id] = _counted(tx, id, each) if with_counts else each
    if not with_counts:
        return [*found.values()]
    overdue = f"""
        SELECT queue, count(*), :now - min(at) FROM tenure_jobs INDEXED BY tenure_jobs_scheduled
        WHERE state = {SCHEDULED} AND app = :app AND at <= :now GROUP BY queue"""
    succeeded = f"SELECT queue, count(*), avg(at - started_at) {FINISHED_JOBS} GROUP BY queue"
    overdue_rows = execute(overdue, {"app": tx.app, "now": tx.now}).fetchall()
    return add_totals(found, overdue_rows, execute(succeeded, (tx.app,)).fetchall())


def _counted(tx: JobTransaction, queue: int, overview: QueueOverview) -> QueueOverview:
    execute = tx.connection.execute

    def count(jobs: str, *parameters: object) -> int:
        return int(execute(f"SELECT count(*) {jobs}", parameters).fetchone()[0])

    declined, due = execute(f"SELECT count(*), min(scheduled_at) {_NOT_DUE}", (queue, tx.now, DECLINED)).fetchone()
    due = min(inf if due is None else due, *(first_due(tx, queue, state) for state in (READY, SUSPECT, BLOCKED)))
    newest = f"SELECT at, started_at {_KEPT_JOBS.format(SUCCEEDED)} ORDER BY at DESC, id DESC LIMIT +?"
    mean = f"SELECT avg(at - started_at) FROM ({newest})"
    return replace(
        overview,
        overdue=declined,
        wait=None if due == inf else tx.now - due,
        retrying=count(_NOT_DUE, queue, tx.now, RETRYING),
        recent_failures=count(f"{FAILED_JOBS} AND at > ?", queue, tx.now - RECENT),
        cancelled=count(_KEPT_JOBS.format(CANCELLED), queue, tx.now),
        succeeded=count(_KEPT_JOBS.format(SUCCEEDED), queue, tx.now),
        mean_duration=execute(mean, (queue, tx.now, DURATION_SAMPLE)).fetchone()[0],
    )
