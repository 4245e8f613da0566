"""The configuration that the main process passes to its children."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import TYPE_CHECKING, cast

import attrs

from actors.tubes._limits import connection_limit
from actors.tubes._settings import TubeSettings

if TYPE_CHECKING:
    from actors.tubes._datadir._fence import Fence
    from actors.tubes._datadir._topology import Topology
    from actors.tubes._wal._settings import SyncPolicy


@attrs.frozen
class WorkerConfig:
    """The server's settings in serializable form."""

    folder: str
    """The temporary directory for IPC sockets and shared memory."""
    topology: bytes
    """The content of `topology.json`."""
    frontends: int
    directory: str | None
    sync: float | str
    file_size: int
    max_job_size: int
    max_connections: int
    stall_timeout: float
    token: int = 0
    """The fencing token of the claim on the data directory, or 0."""
    begun: float = attrs.field(factory=time.monotonic)
    id: str = ""
    pid: int = attrs.field(factory=os.getpid)
    """The main process, which handles the server's signals."""
    max_memory: int | None = None
    max_reserves: int | None = None
    verbosity: int = 0

    @property
    def place(self) -> Path:
        """`folder` as a path."""
        return Path(self.folder)

    def read_topology(self) -> Topology:
        """Decode `topology`."""
        from actors.tubes._datadir._topology_file import decode_topology

        return decode_topology(self.place / "topology", self.topology)

    def policy(self) -> SyncPolicy:
        """Return the fsync policy."""
        return cast("SyncPolicy", self.sync)

    def settings(self, fence: Fence | None) -> TubeSettings:
        """Return the settings for one frontend, with its share of the connection limit."""
        share = -(-self.max_connections // self.frontends)
        slots = self.read_topology().slots
        return TubeSettings(
            slots=slots,
            directory=None if self.directory is None else Path(self.directory),
            sync=self.policy(),
            file_size=self.file_size,
            max_job_size=self.max_job_size,
            max_connections=connection_limit(share, slots),  # one socket to each owner
            stall_timeout=self.stall_timeout,
            fence=fence,
            verbosity=self.verbosity,
        )


def owner_name(number: int) -> str:
    """Return the name of an owner process and of its socket."""
    return f"owner-{number}"


def frontend_name(number: int) -> str:
    """Return the name of a frontend process."""
    return f"frontend-{number}"
