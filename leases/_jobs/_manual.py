"""The job table of synchronous tests: SQLite's SQL in memory, for any thread, with a clock that the test advances."""

from __future__ import annotations

import threading
import time
from contextlib import nullcontext
from math import inf
from typing import TYPE_CHECKING, Final, TypeVar, TypeVarTuple, final

from ._memory import MemoryTables
from ._sqlite import _admin, _claims, _insert, _workers
from ._sqlite._store import SqliteJobStore
from ._sqlite._transaction import BEAT_INTERVAL, JobTransaction
from ._values import State, WorkerDeclaration

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence
    from contextlib import AbstractContextManager

    from ._control import JobControl
    from ._protocol import JobStore
    from ._values import ClaimedJob, Inserted, NewJob, Settlement, StoredJob

T = TypeVar("T")
Ts = TypeVarTuple("Ts")

_WORKER: Final = WorkerDeclaration(1, "test", (), 1)
_EPOCH: Final = 1


@final
class ManualStore:
    """A `BlockingStore`, and the `Executor` of `jobs`. Its only worker is the caller of `claim` and `settle`."""

    uid: str = "embedded:"
    beat_interval: float = BEAT_INTERVAL
    poll_interval: float = inf

    def __init__(self, app: str) -> None:
        self.ahead: float = 0.0
        """Seconds by which its clock is ahead of the system's."""
        self._tables = MemoryTables(self.uid)
        self.jobs: JobStore = SqliteJobStore(self, self._tables)
        self.control: JobControl = self.jobs.control
        self._app = app
        self._lock = threading.RLock()
        self.run_now("join", _workers.join, _WORKER, "", _EPOCH, dict[str, int]())

    def run_now(self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        """Call a function in a transaction, in this thread."""
        with self._lock:
            transaction = JobTransaction(self._tables.connection, self._app, time.time() + self.ahead, 0.0, "")
            return self._tables.run(operation, transaction, lambda tx: function(tx, *args))

    def advance(self, seconds: float) -> None:
        """Move the clock, and make the jobs that are due by then ready. Nothing else does that."""
        self.ahead += seconds
        self.run_now("survey", _promote_all)

    def claim(self) -> ClaimedJob | None:
        """Claim a ready job. Among the first of each queue, it is the one that has been due longest."""
        return self.run_now("exchange", _claim_oldest)

    def next_due(self) -> float:
        """Return the time for which the first of the ready jobs was meant, or infinity."""
        heads = self.run_now("survey", _heads)
        return min((job.at if job.failures else job.scheduled_at for job in heads), default=inf)

    def settle(self, settlement: Settlement) -> None:
        """End a claim."""
        self.run_now("exchange", _claims.exchange, _WORKER, _EPOCH, [settlement], (), None)

    # ---------------------------------------------------------------- as a `BlockingStore`

    def insert(self, job: NewJob, deadline: float) -> bool:
        return not self.insert_all([job], deadline).full_queue

    def insert_all(self, jobs: Sequence[NewJob], deadline: float) -> Inserted:
        return self.run_now("enqueue", _insert.insert_all, jobs)

    def close(self) -> None:
        pass

    def hold_for_fork(self) -> Callable[[], object]:
        return lambda: None

    # ---------------------------------------------------------------- as an `Executor`

    async def read(self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        return self.run_now(operation, function, *args)

    async def write(
        self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts, is_durable: bool = True,
        size: int = 0,
    ) -> T:  # fmt: skip
        return self.run_now(operation, function, *args)

    async def insert_alone(self, job: NewJob) -> bool:
        return False

    def hold_presence(self) -> AbstractContextManager[None]:
        return nullcontext()

    async def listen(self, on_hint: Callable[[str | None], None], pace: Callable[[], Awaitable[None]]) -> None:
        raise AssertionError("an app under test serves no jobs")


def _promote_all(tx: JobTransaction) -> None:
    tx.now += 0.01  # Under a frozen clock, each job's time is a little later than its predecessor's.
    while _claims.look(tx, False).next_due <= 0:
        _claims.promote(tx)


def _heads(tx: JobTransaction) -> list[StoredJob]:
    return [_admin.page(tx, queue, State.READY, 1, None)[0] for queue in _claims.look(tx, False).ready]


def _claim_oldest(tx: JobTransaction) -> ClaimedJob | None:
    for head in sorted(_heads(tx), key=lambda job: job.at):
        if claimed := _claims.exchange(tx, _WORKER, _EPOCH, (), [(head.queue, 1)], None):  # It may be paused.
            return claimed[0]
    return None
