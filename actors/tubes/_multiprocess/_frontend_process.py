"""A frontend process, which runs sessions and holds no tubes."""

import atexit
import signal
import socket
import time
from math import ceil
from typing import ClassVar, Final, cast, final

import attrs
import trio

from actors._model.core._actor import Actor
from actors._model.core._handlers import handles
from actors._model.core._message import Request
from actors._model.supervision._child import Child
from actors._model.supervision._policy import one_for_one
from actors._supervision._backoff import Backoff
from actors.tubes._frontend._frontend import Frontend
from actors.tubes._frontend._server_state import ServerState
from actors.tubes._limits import connection_limit
lazy from actors.tubes._frontend._connection_counters import ConnectionCounters
lazy from actors.tubes._frontend._router import CommandRouter
lazy from actors.tubes._owner._messages import SessionRef

from ._owner_proxy import OwnerProxy
from ._shared_memory import DRAINED, DRAINING, SharedConnectionCounters, SharedCounters
from ._worker_config import WorkerConfig

LISTENERS: Final = "listeners"
"""The name of the Unix socket over which the main process passes its listeners to frontends."""

MAX_LISTENERS: Final = 64


@final
class MultiprocessServerState(ServerState):
    """A `ServerState` whose counters and drain flags are in shared memory."""

    is_multiprocess: ClassVar[bool] = True

    def __init__(
        self, config: WorkerConfig, shared: SharedCounters, number: int, proxies: tuple[OwnerProxy, ...]
    ) -> None:
        self._shared = shared
        share = ceil(config.settings.max_connections / config.frontends)
        limit = connection_limit(share, len(proxies))  # one socket to each owner
        settings = attrs.evolve(config.settings, max_connections=limit, fence=shared.fence(config.token))
        super().__init__(settings, proxies, config.topology.slot_of)
        counters = SharedConnectionCounters(shared.frontend(number))
        counters.begin()
        self.counters = cast("ConnectionCounters", counters)
        self.opened_at -= time.monotonic() - config.begun
        self.id = config.id
        self.pid = config.pid
        self._routers: dict[SessionRef, CommandRouter] = {}
        for proxy in proxies:
            proxy.routers = self._routers

    def total_counters(self) -> ConnectionCounters:
        return cast("ConnectionCounters", self._shared.total_counters())

    def join(self, session: SessionRef, router: CommandRouter) -> None:
        self._routers[session] = router

    def leave(self, session: SessionRef) -> None:
        self._routers.pop(session, None)

    @property
    def is_draining(self) -> bool:  # pyright: ignore[reportIncompatibleVariableOverride]  # shared flag
        """Whether the server is in drain mode, which permanently refuses new jobs."""
        return bool(self._shared.numbers[DRAINING])

    @is_draining.setter
    def is_draining(self, _: bool) -> None:  # pyright: ignore[reportIncompatibleVariableOverride]  # shared flag
        """Ignore the assignment: only the main process sets this flag."""

    @property
    def has_drained(self) -> bool:  # pyright: ignore[reportIncompatibleVariableOverride]  # shared flag
        """Whether all puts that were in flight when drain mode began have completed."""
        return bool(self._shared.numbers[DRAINED])

    @has_drained.setter
    def has_drained(self, _: bool) -> None:  # pyright: ignore[reportIncompatibleVariableOverride]  # shared flag
        """Ignore the assignment: only the main process sets this flag."""


@attrs.frozen
class Settle(Request[None]):
    """A barrier request, answered once the owners have handled this frontend's in-flight requests."""


class FrontendProcess(Actor[Settle]):
    """The root actor of a frontend process. It is ready once it accepts clients on the shared listeners."""

    is_internal_: ClassVar[bool] = True
    interrupt_on_stop_: ClassVar[bool] = True

    def __init__(self, config: WorkerConfig, number: int) -> None:
        self._config = config
        self._number = number

    async def started(self) -> None:
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)  # a service manager may send the drain signal to every process
        config, context = self._config, self.context
        proxies = tuple(OwnerProxy(config, slot) for slot in range(config.topology.slots))
        for proxy in proxies:
            context.start_soon(proxy.run)
        self._server = MultiprocessServerState(
            config, SharedCounters(config.folder, config.frontends), self._number, proxies
        )
        await self._server.barrier()
        strategy = one_for_one(max_restarts=10, within=10, backoff=Backoff(0.05, max=1))
        listeners = _fetch_listeners(config)
        for listener in listeners:
            atexit.register(listener.close)
        await context.supervise(strategy, Child(Frontend, self._server, listeners, name="frontend"))

    @handles(Settle)
    async def settle(self, msg: Settle) -> None:
        """See `Settle`."""
        await self._server.barrier()


def _fetch_listeners(config: WorkerConfig) -> list[socket.socket]:
    """Receive the listening sockets from the main process. Blocks briefly."""
    with socket.socket(socket.AF_UNIX) as ipc_listener:
        ipc_listener.connect(str(config.folder / LISTENERS))
        _, descriptors, _, _ = socket.recv_fds(ipc_listener, 1, MAX_LISTENERS)
    return [socket.socket(fileno=descriptor) for descriptor in descriptors]


async def serve_listeners(ipc_listener: trio.socket.SocketType, listeners: list[socket.socket]) -> None:
    """Pass the listening sockets to each process that connects. Directory permissions admit only the same user."""
    descriptors = [listener.fileno() for listener in listeners]
    with ipc_listener:
        while True:
            peer, _ = await ipc_listener.accept()
            with socket.socket(fileno=peer.detach()) as plain:
                try:
                    socket.send_fds(plain, [b"."], descriptors)
                except OSError:
                    pass  # the frontend has exited
