"""One run of a host's program: the `Environment` of its tasks."""

from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from contextlib import contextmanager
from functools import partial
from random import Random
from typing import Any, Final, NoReturn, final

import outcome
import trio

lazy from leases import MemoryClient, StoreLimits
lazy from lifecycle import FileLayer

from ._threads import ProcessStopped, current_thread
lazy from ._stores import Connection, EntityConnection
lazy from ._world import World

EPOCH: Final = 1_893_456_000.0
"""The wall-clock time at which a run starts: 2030-01-01 00:00 UTC."""

READS_PER_PAUSE: Final = 1000
READ_PAUSE: Final = 0.005
"""Seconds that pass per `READS_PER_PAUSE` clock readings in one step. Otherwise a busy wait would never end."""


@final
class Process:
    """One run of a host's `main`."""

    def __init__(self, world: World, host: str, number: int, files: FileLayer) -> None:
        self.world = world
        self.host = host
        self.name: str = f"{host}:{number}"
        self.random: Random = world.random(self.name)
        self.entropy: Random = world.random(f"entropy {self.name}")
        """The source of `os.urandom`."""
        self.state: dict[object, Any] = {}
        self.scope: trio.CancelScope = trio.CancelScope()
        self.task: trio.lowlevel.Task | None = None
        """The main task, until it returns. A crash leaves it suspended."""
        self.ended: trio.Event = trio.Event()
        self.signal_receivers: list[trio.MemorySendChannel[int]] = []
        self.store_clients: list[MemoryClient] = []
        self._files = files
        self._reads = self._read_batch = 0
        world.processes.append(self)

    async def run(self, main: Callable[[], Awaitable[object]]) -> BaseException | None:
        """Run `main` until it ends or `scope` is cancelled, and return its exception, if any."""

        async def scoped() -> None:
            with self.scope:
                await main()

        if self.world.finished.is_set():
            return None
        self.task = trio.lowlevel.current_task()
        result = await outcome.acapture(scoped)
        if self.world.scheduler.is_suspended(self):  # It crashed or blocked in this step, so it has not exited yet.
            await trio.lowlevel.cancel_shielded_checkpoint()
        self.task = None
        return result.error if isinstance(result, outcome.Error) else None

    def refuse(self, feature: str) -> NoReturn:
        error = RuntimeError(
            f"Host {self.host!r} used {feature}, which cannot be simulated because virtual time does not wait for it. "
            "Replace it in simulated tests."
        )
        self._call_in_trio(partial(self.world.finish, error))
        raise error

    def _call_in_trio(self, fn: Callable[[], object]) -> None:
        if (thread := current_thread()) is None:
            fn()
        else:
            thread.call(fn)

    # Time

    def elapsed(self) -> float:
        """Return the seconds since the run began, as the calling task or thread sees them."""
        batch = self.world.scheduler.batches
        self._reads, self._read_batch = self._reads + 1 if batch == self._read_batch else 1, batch
        if self._reads % READS_PER_PAUSE == 0:
            self.sleep(READ_PAUSE)
        thread, clock = current_thread(), self.world.clock
        return clock.current_time() if thread is None else clock.now + thread.ahead

    def time(self) -> float:
        return EPOCH + self.elapsed() + self.world.skew.get(self.host, 0.0)

    def clock_steps(self) -> int:
        return self.world.clock_steps.get(self.host, 0)

    def sleep(self, seconds: float) -> None:
        """Block the calling thread or event loop.

        A task cannot be suspended in the middle of a step. So the rest of the step runs now, on a clock that is ahead,
        and the process then waits for everyone else to catch up.
        """
        if (thread := current_thread()) is not None:
            thread.sleep(seconds)
            return
        world, clock = self.world, self.world.clock
        was_blocked = self in clock.ahead
        clock.ahead[self] = clock.current_time() + seconds
        if not was_blocked:
            world.scheduler.suspend(self, "blocked")
            clock.call_at(clock.ahead[self], self._unblock)
        if clock.ahead[self] > world.time_limit:  # It never wakes up, and the sleep may be part of an endless loop.
            raise ProcessStopped

    def _unblock(self) -> None:
        clock = self.world.clock
        if clock.ahead.get(self, 0.0) > clock.now:
            clock.call_at(clock.ahead[self], self._unblock)
        else:
            clock.ahead.pop(self, None)
            self.world.scheduler.resume(self, "blocked")

    # Disk, signals and stores

    @property
    def files(self) -> FileLayer:
        self._stop_if_crashed()
        return self._files

    def after_disk_write(self) -> None:
        """Let a random fault strike."""
        if self.world.io_points.is_armed:
            self._call_in_trio(partial(self.world.io_points.reach, self.host))
            self._stop_if_crashed()
        if (delay := self.world.disk_delay.get(self.host)) and not self.world.finished.is_set():
            self.sleep(delay)

    def _stop_if_crashed(self) -> None:
        if self.ended.is_set() and not self.world.finished.is_set():
            raise ProcessStopped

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
        connection = self.world.stores.connect(self.host, url, limits, payloads)
        self.store_clients.append(connection.client)
        try:
            yield connection
        finally:
            self.store_clients.remove(connection.client)

    def connect_entity_store(self, name: str, create: Callable[[], object], /, *, local: bool) -> EntityConnection:
        return self.world.stores.connect_entities(self.host, name, create, local)
