"""What all sessions of one server share."""

from __future__ import annotations

import os
import secrets
from collections import deque
from typing import TYPE_CHECKING, ClassVar

import trio

from ._connection_counters import ConnectionCounters

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._ref import Ref
    from actors.tubes._owner._messages import OwnerMessage, SessionEvent
    from actors.tubes._settings import TubeSettings

    from ._router import CommandRouter


class ServerState:
    """The owners, and what is true of the whole server. It outlives its frontends."""

    is_spread: ClassVar[bool] = False
    """Whether owners are in other processes, which may die and leave nobody who knows what a session held."""

    def __init__(
        self,
        settings: TubeSettings,
        owners: tuple[Ref[OwnerMessage], ...],
        slot_of: Callable[[bytes], int],
        arrivals: deque[float] | None = None,
    ) -> None:
        self.arrivals: deque[float] = deque() if arrivals is None else arrivals
        """When clients came that have waited for the start of the program."""
        self.settings: TubeSettings = settings
        self.owners: tuple[Ref[OwnerMessage], ...] = owners
        self.slot_of: Callable[[bytes], int] = slot_of
        """The slot of a tube."""
        self.traffic: ConnectionCounters = ConnectionCounters()
        self.is_draining: bool = False
        """Whether new jobs are refused, for good."""
        self.has_drained: bool = False
        """Whether none can come any more from commands that were on their way."""
        self.room: trio.Semaphore = trio.Semaphore(settings.max_connections)
        """A place for each connection that may be open."""
        self.opened_at: float = trio.current_time()
        self.id: str = secrets.token_hex(8)
        self.pid: int = os.getpid()
        """The process that handles the server's signals."""

    def all_traffic(self) -> ConnectionCounters:
        """What happens on all connections of the server."""
        return self.traffic

    def join(self, session: Ref[SessionEvent], route: CommandRouter) -> None:
        """A session has started."""

    def leave(self, session: Ref[SessionEvent]) -> None:
        """A session has ended. Owners of this process see it themselves."""

    def __repr__(self) -> str:
        return f"<ServerState, {self.traffic.connections} connections, {len(self.owners)} owners>"
