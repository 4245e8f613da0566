"""The SQL of rate limits. See "Rates" in `_protocol.py`."""

import json
from collections.abc import Callable
from math import inf

from actors._jobs.table._values import PACE_SLACK, ClaimedJob, RateWait, WorkerDeclaration

lazy from ._transaction import JobTransaction


def claim_at_pace(
    tx: JobTransaction, worker: WorkerDeclaration, queue: str, claim: Callable[[int], list[ClaimedJob]]
) -> tuple[list[ClaimedJob], RateWait | None]:
    """Call `claim` with the number of starts that are allowed now. Return its jobs, and the wait if none is left."""
    execute, gap = tx.connection.execute, worker.gaps[queue]
    query = "SELECT pace FROM tenure_job_paces WHERE app = ? AND name = ?"
    stored: float = (execute(query, (tx.app, queue)).fetchone() or (-inf,))[0]
    pace = max(min(stored, tx.now), tx.now - gap - PACE_SLACK)
    allowed = int((tx.now - pace) / gap)
    claimed = claim(allowed) if allowed else []
    pace = min(pace + len(claimed) * gap, tx.now)
    has_clock_stepped_back = stored > tx.now
    if claimed or has_clock_stepped_back:
        execute("INSERT OR REPLACE INTO tenure_job_paces VALUES (?, ?, ?)", (tx.app, queue, pace))
    if len(claimed) < allowed:
        return claimed, None
    return claimed, RateWait(pace + gap - tx.now, 0 if claimed else _other_workers(tx, worker, queue))


def refund(tx: JobTransaction, rowid: int, started_at: float, gap: float) -> None:
    """Give back the start of a claimed job, unless a later claim has followed it."""
    statement = """
        UPDATE tenure_job_paces SET pace = pace - ? WHERE app = ? AND pace <= ? AND name = (
            SELECT q.name FROM tenure_jobs j JOIN tenure_job_queues q ON q.id = j.queue WHERE j.rowid = ?)"""
    tx.connection.execute(statement, (gap, tx.app, started_at, rowid))


def _other_workers(tx: JobTransaction, worker: WorkerDeclaration, queue: str) -> int:
    # The column is a JSON array, in which only this queue's name can have this text with its quotes.
    query = "SELECT count(*) FROM tenure_job_workers WHERE app = ? AND id <> ? AND instr(queues, ?)"
    count: int = tx.connection.execute(query, (tx.app, worker.id, json.dumps(queue))).fetchone()[0]
    return count
