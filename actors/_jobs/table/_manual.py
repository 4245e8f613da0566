"""The job table of synchronous tests: SQLite's SQL in memory, for any thread, on a clock that the test controls."""

import threading
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import Final, final

from lifecycle._util._environment import wall_time

from ._memory import MemoryTables
from ._sqlite import _admin, _claims, _insert, _workers
from ._sqlite._schema import READY, SCHEDULED
from ._sqlite._store import SqliteJobStore
from ._sqlite._transaction import BEAT_INTERVAL, Executor, JobTransaction
from ._values import ClaimedJob, Inserted, NewJob, Settlement, State, StoredJob, WorkerDeclaration
lazy from ._control import JobControl
lazy from ._protocol import JobStore

_WORKER: Final = WorkerDeclaration(1, "test", (), 1)
_EPOCH: Final = 1

_MAX_TIE: Final = 0.01
"""Under a frozen clock, each job's `at` is a little later than its predecessor's, by up to this many seconds in all."""
_DUE_AT: Final = f"CASE WHEN at - scheduled_at BETWEEN 0 AND {_MAX_TIE} THEN scheduled_at ELSE at END"
_FIRST_SCHEDULED: Final = f"SELECT min({_DUE_AT}) FROM tenure_jobs WHERE state = {SCHEDULED} AND app = ? AND at <= ?"
_LAST_DUE: Final = f"""
    SELECT max(at) FROM tenure_jobs
    WHERE state = {SCHEDULED} AND app = :app AND at <= :now + {_MAX_TIE} AND {_DUE_AT} <= :now"""


@final
class ManualStore(Executor):
    """A `BlockingStore`, and the `Executor` of `jobs`. Its only worker is the caller of `claim` and `settle`."""

    uid: str = "embedded:"
    beat_interval: float = BEAT_INTERVAL
    poll_interval: float = inf

    def __init__(self, app: str, now: Callable[[], float] = wall_time) -> None:
        self.now: Callable[[], float] = now
        self._tables = MemoryTables(self.uid)
        self.jobs: JobStore = SqliteJobStore(self, self._tables)
        self.control: JobControl = self.jobs.control
        self._app = app
        self._lock = threading.RLock()
        self.run_now("join", _workers.join, _WORKER, "", _EPOCH, dict[str, int]())

    def run_now[*Ts, T](self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        """Call a function in a transaction, in this thread."""
        with self._lock:
            transaction = JobTransaction(self._tables.connection, self._app, self.now(), 0.0, "")
            return self._tables.run(operation, transaction, lambda tx: function(tx, *args))

    def promote(self, *, is_exact: bool) -> None:
        """Make the jobs that are due ready. Nothing else does that. Unless `is_exact`, they can be 10 ms early."""
        self.run_now("survey", _promote_all, is_exact)

    def claim(self, may_start: Callable[[str, str], bool], id: str | None = None) -> ClaimedJob | None:
        """Claim the job `id`, or else the one that has been due longest among the first of each queue.

        It must be ready, and `may_start` must accept its queue and id.
        """
        if id is None:
            return self.run_now("exchange", _claim_oldest, may_start)
        return self.run_now("exchange", _claim_by_id, may_start, id)

    def first_ready(self, queue: str) -> str | None:
        """Return the id of the job that a worker would claim next from a queue."""
        return next((job.id for job in self.run_now("survey", _admin.page, queue, State.READY, 1, None)), None)

    def next_scheduled(self) -> float:
        """Return the first time at which `promote` has something to do, or infinity."""
        return self.run_now("survey", _next_scheduled)

    def next_due(self) -> float:
        """Return the time for which the first of the ready jobs was meant, or infinity."""
        heads = self.run_now("survey", _heads)
        return min((job.at if job.failures else job.scheduled_at for job in heads), default=inf)

    def settle(self, settlement: Settlement) -> None:
        """End a claim."""
        self.run_now("exchange", _claims.exchange, _WORKER, _EPOCH, [settlement], (), None)

    # -- as a `BlockingStore`

    def insert(self, job: NewJob, deadline: float) -> bool:
        return not self.insert_all([job], deadline).full_queue

    def insert_all(self, jobs: Sequence[NewJob], deadline: float) -> Inserted:
        return self.run_now("enqueue", _insert.insert_all, jobs)

    def close(self) -> None:
        pass

    def hold_for_fork(self) -> Callable[[], object]:
        return lambda: None

    # -- as an `Executor`

    async def read[*Ts, T](self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        return self.run_now(operation, function, *args)

    async def write[*Ts, T](
        self,
        operation: str,
        function: Callable[[JobTransaction, *Ts], T],
        /,
        *args: *Ts,
        is_durable: bool = True,
        size: int = 0,
    ) -> T:
        return self.run_now(operation, function, *args)

    async def listen(self, on_hint: Callable[[str | None], None], on_signal: Callable[[], Awaitable[None]]) -> None:
        raise AssertionError("an app under test serves no jobs")


def _promote_all(tx: JobTransaction, is_exact: bool) -> None:
    now = tx.now
    (last,) = (
        tx.connection.execute(_LAST_DUE, {"app": tx.app, "now": now}).fetchone() if is_exact else (now + _MAX_TIE,)
    )
    tx.now = now if last is None else max(now, last)
    while _claims.look(tx, False).next_due <= 0:
        _claims.promote(tx)
    tx.now = now  # Otherwise the next transaction would take it for a step back of the clock.


def _next_scheduled(tx: JobTransaction) -> float:
    latest = tx.now + _claims.look(tx, False).next_due + _MAX_TIE
    (first,) = tx.connection.execute(_FIRST_SCHEDULED, (tx.app, latest)).fetchone()
    return inf if first is None else float(first)


def _heads(tx: JobTransaction) -> list[StoredJob]:
    return [_admin.page(tx, queue, State.READY, 1, None)[0] for queue in _claims.look(tx, False).ready]


def _claim_oldest(tx: JobTransaction, may_start: Callable[[str, str], bool]) -> ClaimedJob | None:
    for head in sorted(_heads(tx), key=lambda job: job.at):
        if may_start(head.queue, head.id) and (claimed := _claim_first(tx, head.queue)) is not None:
            return claimed
    return None


def _claim_by_id(tx: JobTransaction, may_start: Callable[[str, str], bool], id: str) -> ClaimedJob | None:
    execute, set_rank = tx.connection.execute, "UPDATE tenure_jobs SET rank = ? WHERE rowid = ?"
    query = f"""
        SELECT rowid, rank, (SELECT name FROM tenure_job_queues WHERE id = queue) FROM tenure_jobs
        WHERE app = ? AND id = ? AND +state = {READY}"""
    if (row := execute(query, (tx.app, id)).fetchone()) is None or not may_start(row[2], id):
        return None
    rowid, rank, queue = row
    execute(set_rank, (-(2**31), rowid))  # A worker claims only the first jobs of a queue.
    claimed = _claim_first(tx, queue)
    execute(set_rank, (rank, rowid))
    return claimed


def _claim_first(tx: JobTransaction, queue: str) -> ClaimedJob | None:
    """Return None if the queue is paused."""
    claimed = _claims.exchange(tx, _WORKER, _EPOCH, (), [(queue, 1)], None).claimed
    return claimed[0] if claimed else None
