"""The state of one simulated run: its shared infrastructure, timeline and processes."""

from __future__ import annotations

import logging
from collections import deque
from contextlib import contextmanager
from random import Random
from typing import TYPE_CHECKING, Final, TypeVar, final

import outcome
import trio

from lifecycle._util._environment import simulated_environment

from ._network import Network
from ._sockets import Sockets
from ._stores import Stores

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Generator

    from leases import StoreLimits
    from leases.memory import MemoryClient
    from lifecycle import FileLayer

    from ._clock import VirtualClock
    from ._scheduler import Scheduler
    from ._stores import Connection, EntityConnection

T = TypeVar("T")

TEST: Final = "test"
"""The name of the host on which the test function runs."""

EPOCH: Final = 1_893_456_000.0
"""The wall-clock time at which a run starts: 2030-01-01 00:00 UTC."""

THREAD_DELAY: Final = (0.0001, 0.005)
"""The range of seconds before a blocking call runs, and again before its caller sees the result."""

MAX_EVENTS: Final = 1000


def current_host() -> str:
    process = simulated_environment()
    return process.host if isinstance(process, Process) else TEST


@final
class World:
    """Everything that the hosts of one run share."""

    def __init__(self, seed: int, enabled: Collection[int] | None, scheduler: Scheduler, nursery: trio.Nursery) -> None:
        self.seed = seed
        self.enabled = enabled
        """The numbers of the random faults to inject, or None for all."""
        self.scheduler = scheduler
        self.nursery = nursery
        self.clock: VirtualClock = scheduler.clock
        self.network: Network = Network(self.clock, self.random("network"))
        self.sockets: Sockets = Sockets(self.network, current_host)
        self.stores: Stores = Stores(self.network, self.random("stores"))
        self.skew: dict[str, float] = {}
        self.processes: list[Process] = []
        self.faults: dict[int, str] = {}
        self.timeline: deque[str] = deque(maxlen=MAX_EVENTS)
        self.error: BaseException | None = None
        self.finished: trio.Event = trio.Event()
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
            self.timeline.append(f"{trio.current_time():9.3f}  {host or current_host():<8}  {text}")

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
        if trio.lowlevel.in_trio_run():
            summary = record.getMessage().partition("\n")[0]
            cause = f" ({record.exc_info[1]!r})" if record.exc_info else ""
            self._world.record(f"{record.levelname} {summary}{cause}")


@final
class Process:
    """One run of a host's `main`, and the `Environment` of its tasks."""

    def __init__(self, world: World, host: str, number: int, files: FileLayer) -> None:
        self.host = host
        self.name: str = f"{host}:{number}"
        self.random: Random = world.random(self.name)
        self.files = files
        self.scope: trio.CancelScope = trio.CancelScope()
        self.task: trio.lowlevel.Task | None = None
        """The main task, until it returns. A crash leaves it suspended."""
        self.ended: trio.Event = trio.Event()
        self.signal_receivers: list[trio.MemorySendChannel[int]] = []
        self.store_clients: list[MemoryClient] = []
        self._world = world
        world.processes.append(self)

    async def run(self, main: Callable[[], Awaitable[object]]) -> BaseException | None:
        """Run `main` until it ends or `scope` is cancelled, and return its exception, if any."""

        async def scoped() -> None:
            with self.scope:
                await main()

        if self._world.finished.is_set():
            return None
        self.task = trio.lowlevel.current_task()
        result = await outcome.acapture(scoped)
        self.task = None
        return result.error if isinstance(result, outcome.Error) else None

    def time(self) -> float:
        return EPOCH + trio.current_time() + self._world.skew.get(self.host, 0.0)

    def start_thread(
        self, work: Callable[[], T], deliver: Callable[[outcome.Outcome[T]], object], name: str, /
    ) -> None:
        async def run() -> None:
            await self._world.clock.sleep(self.random.uniform(*THREAD_DELAY))
            result = outcome.capture(work)
            await self._world.clock.sleep(self.random.uniform(*THREAD_DELAY))
            deliver(result)

        self._world.nursery.start_soon(run, name=name)

    @contextmanager
    def open_signal_receiver(self, *signals: int) -> Generator[AsyncIterator[int]]:
        send, receive = trio.open_memory_channel[int](1)
        self.signal_receivers.append(send)
        try:
            yield receive
        finally:
            self.signal_receivers.remove(send)

    @contextmanager
    def connect_store(self, url: str, limits: StoreLimits | None, /, *, payloads: bool) -> Generator[Connection]:
        connection = self._world.stores.connect(self.host, url, limits, payloads)
        self.store_clients.append(connection.client)
        try:
            yield connection
        finally:
            self.store_clients.remove(connection.client)

    def connect_entity_store(self, name: str, create: Callable[[], object], /, *, local: bool) -> EntityConnection:
        return self._world.stores.connect_entities(self.host, name, create, local)
