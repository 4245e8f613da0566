"""A frontend process, which runs sessions and holds no tubes."""

from __future__ import annotations

import signal
import socket
import time
from typing import TYPE_CHECKING, Any, ClassVar, Final, cast, final

import attrs
import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Request
from actors._supervision._backoff import Backoff
from actors._supervision._child import Child
from actors._supervision._policy import one_for_one
from actors.tubes._frontend._frontend import Frontend
from actors.tubes._frontend._server_state import ServerState
from actors.tubes._frontend._stats import ask_all

from ._owner_proxy import OwnerProxy
from ._shared_memory import DRAINED, DRAINING, SharedCounters, SharedTraffic
from ._worker_config import WorkerConfig

if TYPE_CHECKING:
    from actors._core._ref import Ref
    from actors.tubes._frontend._connection_counters import ConnectionCounters
    from actors.tubes._frontend._router import CommandRouter
    from actors.tubes._owner._messages import SessionEvent

LISTENERS: Final = "listeners"
"""The name of the Unix socket over which the main process passes its listeners to frontends."""

MOST_LISTENERS: Final = 64


@final
class MultiprocessServerState(ServerState):
    """A `ServerState` whose counters and drain flags are in shared memory."""

    is_spread: ClassVar[bool] = True

    def __init__(self, plan: WorkerConfig, board: SharedCounters, number: int, ports: tuple[OwnerProxy, ...]) -> None:
        self._board = board
        self._ports = ports
        super().__init__(plan.settings(board.fence(plan.token)), cast("Any", ports), plan.read_topology().slot_of)
        traffic = SharedTraffic(board.frontend(number))
        traffic.begin()
        self.traffic = cast("ConnectionCounters", traffic)
        self.opened_at -= time.monotonic() - plan.begun
        self.id = plan.id
        self.pid = plan.pid
        self._routes: dict[Ref[SessionEvent], CommandRouter] = {}
        for port in ports:
            port.routes = self._routes

    def all_traffic(self) -> ConnectionCounters:
        return cast("ConnectionCounters", self._board.all_traffic())

    def join(self, session: Ref[SessionEvent], route: CommandRouter) -> None:
        self._routes[session] = route

    def leave(self, session: Ref[SessionEvent]) -> None:
        self._routes.pop(session, None)
        for port in self._ports:
            port.leave(session)

    @property
    def is_draining(self) -> bool:  # pyright: ignore[reportIncompatibleVariableOverride]  # shared flag
        """Whether the server is in drain mode, which permanently refuses new jobs."""
        return bool(self._board.numbers[DRAINING])

    @is_draining.setter
    def is_draining(self, _: bool) -> None:  # pyright: ignore[reportIncompatibleVariableOverride]  # shared flag
        """Ignore the assignment: only the main process sets this flag."""

    @property
    def has_drained(self) -> bool:  # pyright: ignore[reportIncompatibleVariableOverride]  # shared flag
        """Whether all puts that were in flight when drain mode began have completed."""
        return bool(self._board.numbers[DRAINED])

    @has_drained.setter
    def has_drained(self, _: bool) -> None:  # pyright: ignore[reportIncompatibleVariableOverride]  # shared flag
        """Ignore the assignment: only the main process sets this flag."""


@attrs.frozen
class Settle(Request[None]):
    """A barrier request, answered once the owners have handled this frontend's in-flight requests."""


class FrontendProcess(Actor[Settle]):
    """The root actor of a frontend process. It is ready once it accepts clients on the shared listeners."""

    interrupt_on_stop_: ClassVar[bool] = True

    def __init__(self, plan: WorkerConfig, number: int) -> None:
        self._plan = plan
        self._number = number

    async def started(self) -> None:
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)  # a service manager may send the drain signal to every process
        plan, context = self._plan, self.context
        ports = tuple(OwnerProxy(plan, slot) for slot in range(plan.read_topology().slots))
        for port in ports:
            context.start_soon(port.keep)
        self._lobby = MultiprocessServerState(plan, SharedCounters(plan.place, plan.frontends), self._number, ports)
        await ask_all(self._lobby)
        strategy = one_for_one(max_restarts=10, within=10, backoff=Backoff(0.05, max=1))
        await context.supervise(strategy, Child(Frontend, self._lobby, _fetch_listeners(plan), name="frontend"))

    @handles(Settle)
    async def settle(self, msg: Settle) -> None:
        """See `Settle`."""
        await ask_all(self._lobby)


def _fetch_listeners(plan: WorkerConfig) -> list[socket.socket]:
    """Receive the listening sockets from the main process. Blocks briefly."""
    with socket.socket(socket.AF_UNIX) as door:
        door.connect(str(plan.place / LISTENERS))
        _, descriptors, _, _ = socket.recv_fds(door, 1, MOST_LISTENERS)
    return [socket.socket(fileno=descriptor) for descriptor in descriptors]


async def give_listeners(door: trio.socket.SocketType, listeners: list[socket.socket]) -> None:
    """Pass the listening sockets to each process that connects. Directory permissions admit only the same user."""
    descriptors = [listener.fileno() for listener in listeners]
    with door:
        while True:
            visitor, _ = await door.accept()
            with socket.socket(fileno=visitor.detach()) as plain:
                try:
                    socket.send_fds(plain, [b"."], descriptors)
                except OSError:
                    pass  # the frontend has exited
