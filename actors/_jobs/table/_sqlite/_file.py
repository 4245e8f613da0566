"""Run the job table's SQL on a store's file."""

import os
import time
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from sqlite3 import Connection
from typing import Final, final

import trio

from leases import LeasesError
from leases._sql.sqlite import _clock
from leases._sql.sqlite._commit_signal import open_inotify
from leases._sql.sqlite._presence import hold_presence_lock
from lifecycle._util._logs import get_logger
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._jobs.table._values import NewJob
lazy from leases import SqliteStore

from ._insert import insert_statement
from ._schema import BEFORE_REPAIR, SCHEMA, check_format, create_tables, has_tables
from ._store import SqliteJobStore
from ._transaction import BEAT_INTERVAL, Executor, JobTransaction, Presence

_log = get_logger("tenure.leases.sqlite")

MAX_STATEMENT_BYTES: Final = 64 * 1024
_COMMIT_POLL: Final = 0.05
"""Seconds between checks for the commits of other processes, without inotify."""

_IN_CLOSE_NOWRITE: Final = 0x10


async def open_file_jobs(file: SqliteStore, path: Path, app: str, *, create: bool) -> JobStore | None:
    """See `open_job_store`."""
    if not await file.run_sql_("open", has_tables, file.uid):
        if not create:
            return None
        await file.run_sql_("open", create_tables, file.uid, write=True)
    await file.repair_(SCHEMA, BEFORE_REPAIR)
    return SqliteJobStore(_FileExecutor(file, path, app))


def begin(connection: Connection, uid: str, app: str) -> JobTransaction:
    """Return what the SQL functions need, within a transaction on a file. Raises `NewerFormat`."""
    check_format(connection, uid)  # A newer release may migrate the tables while this one has them open.
    return JobTransaction(connection, app, time.time(), _clock.uptime(), _clock.boot_id())


@final
class _FileExecutor(Executor):
    """An `Executor` on the thread of a `SqliteStore`, whose group commit it shares."""

    def __init__(self, file: SqliteStore, path: Path, app: str) -> None:
        self.beat_interval = BEAT_INTERVAL
        self.poll_interval = 0.5
        self._file = file
        self._path = path
        self._app = app
        self._listeners: list[tuple[Callable[[str | None], None], int | None]] = []

    async def read[*Ts, T](self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        return (await self._file.run_sql_(operation, self._run, function, args))[0]

    async def write[*Ts, T](
        self,
        operation: str,
        function: Callable[[JobTransaction, *Ts], T],
        /,
        *args: *Ts,
        is_durable: bool = True,
        size: int = 0,
    ) -> T:
        result, hints = await self._file.run_sql_(
            operation, self._run, function, args, write=True, is_durable=is_durable, size=size
        )
        if hints:
            self.send(hints)
        return result

    def _run[*Ts, T](
        self, connection: Connection, function: Callable[[JobTransaction, *Ts], T], args: tuple[*Ts]
    ) -> tuple[T, Collection[str | None]]:
        transaction = begin(connection, self._file.uid, self._app)
        return function(transaction, *args), transaction.hints

    async def insert_alone(self, job: NewJob) -> bool:
        if len(job.arguments) <= MAX_STATEMENT_BYTES:
            now = time.time()
            if await self._file.write_sql_("enqueue", *insert_statement(self._app, job, now, now)):
                self.send([job.due_hint])
                return True
        return False

    def hold_presence(self) -> AbstractContextManager[Presence | None]:
        return hold_presence_lock(str(self._path))

    def send(self, hints: Iterable[str | None]) -> None:
        """Signal other processes. Own listeners get the hints themselves, which saves them a survey."""
        had_signal = [receiver is not None and take_signals(receiver) for _, receiver in self._listeners]
        send_signal(self._path)
        for (on_hint, receiver), needs_survey in zip(self._listeners, had_signal, strict=True):
            if receiver is not None:
                take_signals(receiver)  # Another process's signal of this same moment is left to the poll.
            for hint in (*hints, None) if needs_survey else hints:
                on_hint(hint)

    async def listen(self, on_hint: Callable[[str | None], None], on_signal: Callable[[], Awaitable[None]]) -> None:
        receiver = None
        try:
            receiver = open_receiver(self._path)
        except OSError as error:
            _log.info("%s: workers will poll for jobs, because inotify is not available: %s", self._file.uid, error)
        self._listeners.append((on_hint, receiver))
        try:
            on_hint(None)  # for the commits before this call
            if receiver is None:
                await self._poll_commits(on_hint)
            else:
                while True:
                    await trio.lowlevel.wait_readable(receiver)
                    if take_signals(receiver):
                        await on_signal()
        finally:
            self._listeners.remove((on_hint, receiver))
            if receiver is not None:
                os.close(receiver)

    async def _poll_commits(self, on_hint: Callable[[str | None], None]) -> None:
        version = None
        while True:
            with suppress(LeasesError):  # The next survey reports it.
                if version != (version := await self._file.run_sql_("listen", _data_version)):
                    on_hint(None)
            await trio.sleep(_COMMIT_POLL)


def _data_version(connection: Connection) -> object:
    """Return a value that changes when another connection commits."""
    return connection.execute("PRAGMA data_version").fetchone()


def send_signal(path: Path) -> None:
    """Wake the workers of other processes on the open store at `path`, with Linux's inotify.

    Closing the `-wal` file touches no disk, and releases no lock, because SQLite takes none on that file. With the
    signal of `leases._sql.sqlite._commit_signal`, each job would wake every process that watches keys, and each change
    of a key would cause a survey.
    """
    with suppress(OSError):
        os.close(os.open(f"{path}-wal", os.O_RDONLY))


def open_receiver(path: Path) -> int:
    """Return a descriptor that a signal makes readable. Raises `OSError` if inotify is not available."""
    return open_inotify(bytes(path) + b"-wal", _IN_CLOSE_NOWRITE)


def take_signals(receiver: int) -> bool:
    """Return whether there was a signal since the last call."""
    try:
        return bool(os.read(receiver, 4096))
    except BlockingIOError:
        return False
