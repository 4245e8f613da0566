"""What the SQL functions work with, and the interface of what runs them."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from typing import Final, Protocol, final
lazy from sqlite3 import Connection

lazy from actors._jobs.table._ends import EndMessage
lazy from actors._jobs.table._values import NewJob

BEAT_INTERVAL: Final = 5.0
"""Seconds between the heartbeats of a worker on a file."""

STEP: Final = 1000
"""The most jobs that one transaction of a call in steps changes."""

TICK: Final = 2**-21
"""About half a microsecond, which a float can add to any time before the year 2106 without rounding."""


@final
class JobTransaction:
    """An open transaction on the jobs of one app, with the store's clocks at its start."""

    __slots__ = ("app", "boot_id", "connection", "ends", "hints", "next_at", "now", "uptime")

    def __init__(self, connection: Connection, app: str, now: float, uptime: float, boot_id: str) -> None:
        self.connection: Connection = connection
        self.app: str = app
        self.now: float = now
        """Seconds since the epoch."""
        self.uptime: float = uptime
        """The clock of heartbeats. It is monotonic as long as `boot_id` stays the same."""
        self.boot_id: str = boot_id
        self.next_at: float = now
        self.hints: dict[str | None, None] = {}
        """What to report to `WorkerSession.listen` after the commit."""
        self.ends: tuple[EndMessage, ...] = ()
        """The messages for entities that are not in this database."""

    def take_at(self) -> float:
        """Return the present as a value for the column `at`. Each one is later, so that jobs keep their order."""
        at = self.next_at
        self.next_at = at + TICK
        return at

    def hint(self, queue: str | None = None) -> None:
        """Tell workers that a queue has a ready job, or else to survey."""
        self.hints[queue] = None

    def queue_id(self, name: str) -> int | None:
        """Return the id of a queue, or None if it is missing."""
        query = "SELECT id FROM tenure_job_queues WHERE app = ? AND name = ?"
        row: tuple[int] | None = self.connection.execute(query, (self.app, name)).fetchone()
        return None if row is None else row[0]


class Presence(Protocol):
    """A worker's *presence* shows other workers that its process is alive, sooner than heartbeats can.

    In a file, it is a lock that the kernel releases when the process dies; see `leases._sql.sqlite._presence`.
    """

    id: str

    def is_released(self, other: str) -> bool:
        """Return whether the worker with the presence `other` has certainly closed or died."""
        ...


class Runner(Protocol):
    """Runs the SQL functions for one app, and sends their hints."""

    beat_interval: float

    async def read[*Ts, T](self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        """Call a function on a snapshot, without the write lock."""
        ...

    async def write[*Ts, T](
        self,
        operation: str,
        function: Callable[[JobTransaction, *Ts], T],
        /,
        *args: *Ts,
        is_durable: bool = True,
        size: int = 0,
    ) -> T:
        """Call a function that writes about `size` bytes. Unless `is_durable`, a power failure may undo it."""
        ...


class Executor(Runner, Protocol):
    """A `Runner` for a whole `JobStore`. The methods that have a body are optional."""

    poll_interval: float
    """The most seconds between surveys."""

    def run_now[*Ts, T](self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        """Like `write`, but at once and in this thread. Only a table in memory can do that."""
        raise AssertionError("only the store's thread uses the file")

    async def insert_alone(self, job: NewJob) -> bool:
        """Try to store a job with a single statement, which is faster than `write`. Return whether that stored it."""
        return False

    def hold_presence(self) -> AbstractContextManager[Presence | None]:
        """Hold a presence during a block. It yields None if the store cannot see the death of a worker."""
        return nullcontext()

    def send(self, hints: Iterable[str | None]) -> None:
        """Send the hints for a commit of the entities. A table in memory has sent them in `run_now`."""
        return

    async def listen(self, on_hint: Callable[[str | None], None], on_signal: Callable[[], Awaitable[None]]) -> None:
        """Do what `WorkerSession.listen` does. For a signal, which names no queue, await `on_signal`."""
        ...
