"""Per-slot state that survives owner restarts."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import final

import attrs
import trio

from actors.tubes._datadir._directory import lock_slot, slot_path
from actors.tubes._datadir._fence import FencedFiles
from actors.tubes._job_store._pauses import Pauses
from actors.tubes._job_store._saved_job import SavedJob, in_order, save
from actors.tubes._wal._blocking import run_to_completion
from actors.tubes._wal._settings import LogLabel, LogSettings
from actors.tubes._wal._stalls import DiskStalls
from lifecycle._util._environment import wall_time
lazy from actors.tubes._datadir._ids import IdSequences
lazy from actors.tubes._datadir._topology import Topology
lazy from actors.tubes._job_store._store import TubeStore
lazy from actors.tubes._job_store._tube import ClientState
lazy from actors.tubes._limits import JobMemory
lazy from actors.tubes._wal._log import SlotLog
lazy from actors.tubes._wal._open import open_log
lazy from lifecycle import DirectoryLock, FileLayer, RunBlocking

lazy from ._messages import SessionRef


@final
@attrs.define(eq=False)
class LogLocation:
    """A slot's log in the data directory `path`, locked by this process from the first `open` until `release`."""

    _files: FileLayer
    _path: Path
    _topology: Topology
    _number: int
    _settings: LogSettings
    _lock: DirectoryLock | None = attrs.field(default=None, init=False)

    async def open(self, run_blocking: RunBlocking) -> tuple[SlotLog, list[SavedJob]]:
        """Open the log and return it with the recovered jobs. Raises `TubesError`."""
        topology, number = self._topology, self._number
        if self._lock is None:
            self._lock = await run_to_completion(run_blocking, partial(lock_slot, self._files, self._path, number))
        open_it = partial(
            open_log,
            self._files,
            slot_path(self._path, number),
            LogLabel(topology.fingerprint, number),
            self._settings,
            now=trio.current_time(),
            wall=wall_time(),
            owns=lambda name: topology.slot_of(name) == number,
        )
        return await run_to_completion(run_blocking, open_it)

    @property
    def is_lost(self) -> bool:
        """Whether another server may have taken over the log. See `Fence`."""
        return isinstance(self._files, FencedFiles) and not self._files.fence.is_open()

    def release(self) -> None:
        """Unlock the slot."""
        lock, self._lock = self._lock, None
        if lock is not None:
            lock.release()


@final
@attrs.define(eq=False, repr=False)
class Slot:
    """One shard of a server's tubes, served by one owner incarnation at a time."""

    number: int
    numbers: IdSequences
    permanent: tuple[bytes, ...]
    """Tubes that exist even when unused."""
    log: LogLocation | None
    memory: JobMemory | None
    max_reserves: int | None
    pauses: Pauses = attrs.Factory(Pauses)
    stalls: DiskStalls = attrs.Factory(DiskStalls)
    clients: list[tuple[SessionRef, bytes | None, list[bytes]]] = attrs.field(factory=list, init=False)
    """The sessions of a crashed owner, each with its used and watched tubes."""
    _kept: list[SavedJob] = attrs.field(factory=list, init=False)
    _dismissed: set[SessionRef] = attrs.field(factory=set, init=False)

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
