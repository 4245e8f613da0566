"""State that all sessions of a server share."""

import os
from collections import deque
from collections.abc import Callable
from typing import ClassVar

import trio

from lifecycle._util._environment import id_random
lazy from actors.tubes._owner._channel import OwnerChannel
lazy from actors.tubes._owner._messages import SessionRef
lazy from actors.tubes._settings import TubeSettings

from ._connection_counters import ConnectionCounters
lazy from ._router import CommandRouter


class ServerState:
    """The owners, settings and counters of a server. They survive frontend restarts."""

    is_multiprocess: ClassVar[bool] = False
    """Whether owners run in other processes, whose death also loses the record of which sessions held jobs."""

    def __init__(
        self,
        settings: TubeSettings,
        owners: tuple[OwnerChannel, ...],
        slot_of: Callable[[bytes], int],
        arrivals: deque[float] | None = None,
    ) -> None:
        self.arrivals: deque[float] = deque() if arrivals is None else arrivals
        """Connection times of the clients that arrived during startup."""
        self.settings: TubeSettings = settings
        self.owners: tuple[OwnerChannel, ...] = owners
        self.slot_of: Callable[[bytes], int] = slot_of
        """Maps a tube name to its slot."""
        self.counters: ConnectionCounters = ConnectionCounters()
        self.is_draining: bool = False
        """Whether the server is in drain mode, which permanently refuses new jobs."""
        self.has_drained: bool = False
        """Whether all puts that were in flight when drain mode began have completed."""
        self.connection_permits: trio.Semaphore = trio.Semaphore(settings.max_connections)
        """One permit per allowed connection."""
        self.opened_at: float = trio.current_time()
        self.id: str = id_random().randbytes(8).hex()
        self.pid: int = os.getpid()
        """The process that handles the server's signals."""

    def total_counters(self) -> ConnectionCounters:
        """Return the counters summed over all frontends."""
        return self.counters

    async def barrier(self) -> None:
        """Wait until every owner has handled the requests that are in flight."""
        for channel in self.owners:
            await channel.barrier()

    def join(self, session: SessionRef, router: CommandRouter) -> None:
        """Register a new session. Only the multiprocess server needs this."""

    def leave(self, session: SessionRef) -> None:
        """Unregister a session."""
