"""What the processes of one server are told."""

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
    """The settings, in a form that can be sent."""

    folder: str
    """Where the processes meet."""
    topology: bytes
    """As in its file."""
    frontends: int
    directory: str | None
    sync: float | str
    file_size: int
    max_job_size: int
    max_connections: int
    stall_timeout: float
    token: int = 0
    """Of the claim on the directory."""
    begun: float = attrs.field(factory=time.monotonic)
    id: str = ""
    pid: int = attrs.field(factory=os.getpid)
    """The main process, which handles the server's signals."""
    max_memory: int | None = None
    max_reserves: int | None = None
    verbosity: int = 0

    @property
    def place(self) -> Path:
        """The folder."""
        return Path(self.folder)

    def read_topology(self) -> Topology:
        """Which slot has which tube."""
        from actors.tubes._datadir._topology_file import decode_topology

        return decode_topology(self.place / "topology", self.topology)

    def policy(self) -> SyncPolicy:
        """When jobs are durable."""
        return cast("SyncPolicy", self.sync)

    def settings(self, fence: Fence | None) -> TubeSettings:
        """Those of one process: connections are shared out."""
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
    """What the process of an owner is called, and the socket at which it listens."""
    return f"owner-{number}"


def frontend_name(number: int) -> str:
    """The same for a frontend."""
    return f"frontend-{number}"
