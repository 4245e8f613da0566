"""The configuration that the main process passes to its children."""

from __future__ import annotations

import os
import time
lazy from pathlib import Path

import attrs

lazy from actors.tubes._datadir._topology import Topology
lazy from actors.tubes._settings import TubeSettings


@attrs.frozen
class WorkerConfig:
    """What a child process knows about its server."""

    settings: TubeSettings
    """The server's settings without the fence, which each process finds in shared memory."""
    topology: Topology
    folder: Path
    """The temporary directory for IPC sockets and shared memory."""
    frontends: int
    token: int
    """The fencing token of the claim on the data directory, or 0."""
    id: str
    begun: float = attrs.field(factory=time.monotonic)
    pid: int = attrs.field(factory=os.getpid)
    """The main process, which handles the server's signals."""


def owner_name(number: int) -> str:
    """Return the name of an owner process and of its socket."""
    return f"owner-{number}"


def frontend_name(number: int) -> str:
    """Return the name of a frontend process."""
    return f"frontend-{number}"
