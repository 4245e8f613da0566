"""Per-slot state that survives owner restarts."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, final

import trio

from actors.tubes._datadir._fence import FencedFiles
from actors.tubes._job_store._pauses import Pauses
from actors.tubes._job_store._saved_job import in_order, save
from actors.tubes._wal._blocking import run_to_completion
from actors.tubes._wal._settings import LogLabel
from actors.tubes._wal._stalls import DiskStalls
from lifecycle._util._environment import wall_time

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from actors.tubes._datadir._directory import DataDirectory
    from actors.tubes._datadir._ids import IdSequences
    from actors.tubes._job_store._saved_job import SavedJob
    from actors.tubes._job_store._store import TubeStore
    from actors.tubes._job_store._tube import ClientState
    from actors.tubes._limits import JobMemory
    from actors.tubes._wal._log import SlotLog
    from actors.tubes._wal._settings import LogSettings
    from lifecycle import DirectoryLock, RunBlocking

    from ._messages import SessionRef


@final
class LogLocation:
    """The directory of a slot's log, locked by this process from the first `open` until `release`."""

    __slots__ = ("_directory", "_lock", "_number", "_settings")

    def __init__(self, directory: DataDirectory, number: int, settings: LogSettings) -> None:
        self._directory = directory
        self._number = number
        self._settings = settings
        self._lock: DirectoryLock | None = None

    async def open(self, run_blocking: RunBlocking) -> tuple[SlotLog, list[SavedJob]]:
        """Open the log and return it with the recovered jobs. Raises `TubesError`."""
        from actors.tubes._wal._open import open_log

        directory, number = self._directory, self._number
        if self._lock is None:
            self._lock = await run_to_completion(run_blocking, partial(directory.claim, number))
        topology = directory.topology
        label = LogLabel(topology.fingerprint, number)
        owns = partial(_owns, topology.slot_of, number)
        open_it = partial(
            open_log,
            directory.files,
            directory.slot(number),
            label,
            self._settings,
            now=trio.current_time(),
            wall=wall_time(),
            owns=owns,
        )
        return await run_to_completion(run_blocking, open_it)

    @property
    def is_lost(self) -> bool:
        """Whether another server may have taken over the log. See `Fence`."""
        files = self._directory.files
        return isinstance(files, FencedFiles) and not files.fence.is_open()

    def release(self) -> None:
        """Unlock the slot."""
        lock, self._lock = self._lock, None
        if lock is not None:
            lock.release()


def _owns(slot_of: Callable[[bytes], int], number: int, name: bytes) -> bool:
    return slot_of(name) == number


@final
class Slot:
    """One shard of a server's tubes, served by one owner incarnation at a time."""

    __slots__ = (
        "_dismissed",
        "_kept",
        "clients",
        "log",
        "max_reserves",
        "memory",
        "number",
        "numbers",
        "pauses",
        "permanent",
        "stalls",
    )

    def __init__(
        self,
        number: int,
        numbers: IdSequences,
        permanent: Iterable[bytes],
        log: LogLocation | None,
        memory: JobMemory | None = None,
        max_reserves: int | None = None,
        pauses: Pauses | None = None,
        stalls: DiskStalls | None = None,
    ) -> None:
        self.number: int = number
        self.numbers: IdSequences = numbers
        self.permanent: tuple[bytes, ...] = tuple(permanent)
        """Tubes that exist even when unused."""
        self.log: LogLocation | None = log
        self.memory: JobMemory | None = memory
        self.max_reserves: int | None = max_reserves
        self.pauses: Pauses = Pauses() if pauses is None else pauses
        self.stalls: DiskStalls = DiskStalls() if stalls is None else stalls
        self.clients: list[tuple[SessionRef, bytes | None, list[bytes]]] = []
        """The sessions of a crashed owner, each with its used and watched tubes."""
        self._kept: list[SavedJob] = []
        self._dismissed: set[SessionRef] = set()

    def __repr__(self) -> str:
        return f"<Slot {self.number}>"

    @property
    def is_lost(self) -> bool:
        """Whether another server may have taken over the log. See `Fence`."""
        return self.log is not None and self.log.is_lost

    def save_after_crash(self, store: TubeStore, clients: Mapping[SessionRef, ClientState]) -> None:
        """Save the clients of a crashed owner and, without a log, its jobs. Dismiss sessions with reservations."""
        if self.log is None:
            self._kept = in_order(save(job) for job in store.jobs.values())
        self._dismissed = {session for session in self._dismissed if session.alive}
        self._dismissed.update(session for session, client in clients.items() if client.reserved)
        self.clients = [
            (session, None if client.used is None else client.used.name, [tube.name for tube in client.watched])
            for session, client in clients.items()
            if not client.reserved
        ]

    def take_saved_jobs(self) -> list[SavedJob]:
        """Remove and return the previous owner's jobs, ordered for `TubeStore.restore`."""
        kept, self._kept = self._kept, []
        return kept

    def is_dismissed(self, session: SessionRef) -> bool:
        """Return whether a session lost its reservations in an owner crash."""
        return session in self._dismissed
