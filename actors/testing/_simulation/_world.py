"""The state of one simulated run: its shared infrastructure, timeline and processes."""

import logging
import threading
from collections import deque
from collections.abc import Collection, Generator
from contextlib import contextmanager
from random import Random
from typing import Final, final

import trio

from actors.testing._observation import TEST
from lifecycle._util._environment import simulated_environment
from lifecycle._util._text import try_format

from ._escapes import Escape
from ._io_points import IoPoints
from ._network import Network
from ._process import Process
from ._sockets import Sockets
from ._stores import Stores
lazy from ._scheduler import Scheduler, VirtualClock

MAX_EVENTS: Final = 1000


def current_host() -> str:
    process = simulated_environment()
    return process.host if isinstance(process, Process) else TEST


@final
class World:
    """Everything that the hosts of one run share."""

    def __init__(
        self, seed: int, enabled: Collection[int] | None, time_limit: float, scheduler: Scheduler, nursery: trio.Nursery
    ) -> None:
        self.seed = seed
        self.time_limit = time_limit
        self.thread: int = threading.get_ident()
        self.enabled = enabled
        """The numbers of the random faults to inject, or None for all."""
        self.scheduler = scheduler
        self.nursery = nursery
        self.clock: VirtualClock = scheduler.clock
        self.io_points: IoPoints = IoPoints()
        self.network: Network = Network(self.clock, self.random("network"), self.io_points)
        self.sockets: Sockets = Sockets(self.network, current_host)
        self.stores: Stores = Stores(self.network, self.random("stores"))
        self.skew: dict[str, float] = {}
        self.disk_delay: dict[str, float] = {}
        """The seconds that each write or fsync takes on a host."""
        self.clock_steps: dict[str, int] = {}
        """How often the test has set the skew of each host."""
        self.processes: list[Process] = []
        """The test's process, followed by all others that have been started."""
        self.checks_assertions: bool = True
        self.escapes: dict[str, Escape] = {}
        self.faults: dict[int, str] = {}
        self.timeline: deque[str] = deque(maxlen=MAX_EVENTS)
        self.error: BaseException | None = None
        self.finished: trio.Event = trio.Event()
        self._teardown_scopes: dict[trio.CancelScope, None] | None = {}
        self.add_address(TEST)

    def random(self, purpose: str) -> Random:
        """Return an independent generator, so that removing a fault changes as little else as possible."""
        return Random(f"{self.seed} {purpose}")

    def add_address(self, host: str) -> None:
        addresses = self.sockets.addresses
        is_address = host.count(".") == 3 and host.replace(".", "").isdigit()
        addresses[host] = host if is_address else "198.18.{}.{}".format(*divmod(len(addresses) + 1, 256))

    def record(self, text: str, host: str = "") -> None:
        if not self.finished.is_set():
            self.timeline.append(f"{self.clock.now:9.3f}  {host or current_host():<8}  {text}")

    def escaped(self, kind: str, detail: str, host: str, place: tuple[str, int] | None) -> None:
        """Record the use of a real resource. Any thread may call this."""
        if not self.finished.is_set():
            self.escapes.setdefault(kind, Escape(kind, detail, host, place))

    @contextmanager
    def until_teardown(self) -> Generator[None]:
        """Cancel the block, which stands in for a thread, when the run is torn down."""
        with trio.CancelScope() as scope:
            if (scopes := self._teardown_scopes) is None:
                scope.cancel()
                yield
                return
            scopes[scope] = None
            try:
                yield
            finally:
                del scopes[scope]

    def begin_teardown(self) -> None:
        """Resume all processes, including crashed ones, and stop all threads."""
        self.finish()
        self.scheduler.close()
        scopes, self._teardown_scopes = self._teardown_scopes, None
        for scope in scopes or ():
            scope.cancel()

    def finish(self, error: BaseException | None = None) -> None:
        """End the run. Only the first call counts."""
        if not self.finished.is_set():
            self.error = error
            self.finished.set()


@final
class TimelineHandler(logging.Handler):
    """Copies log records to the timeline."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world

    def emit(self, record: logging.LogRecord) -> None:
        if trio.lowlevel.in_trio_run() or isinstance(simulated_environment(), Process):
            summary = record.getMessage().partition("\n")[0]
            cause = f" ({try_format(repr, record.exc_info[1])})" if record.exc_info else ""
            self._world.record(f"{record.levelname} {summary}{cause}")
