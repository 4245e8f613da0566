"""The seam between Tenure and the machine: randomness, the wall clock, signals, files and stores.

In production, `simulated_environment()` is None and the functions here use the operating system. A simulation sets
`ENVIRONMENT` for the tasks of each host. The network and threads need no seam: it replaces them in Trio.

Any other test on the test kit's virtual clock replaces only the `SeededProcess` part. It keeps the real date, which its
own code can read, and random IDs, because its stores may outlive it. So no delay or order may depend on an ID.

Look the environment up on each use. An object may be a module global, which all hosts and seeds share.
"""

import os
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractContextManager
from contextvars import ContextVar
from random import Random, SystemRandom
from typing import Any, Final, NoReturn, Protocol, final

lazy from outcome import Outcome


class StoreConnection(Protocol):
    """The simulated network path between a process and a store."""

    client: Any
    """A `MemoryClient` of the store."""
    limits: Any
    """The `StoreLimits` for keys. Those of `client` are higher if the store also holds large payloads."""
    is_database: bool
    """Whether the store stands for SQLite or PostgreSQL."""

    def server_time(self) -> float:
        """Return the store's wall-clock time, which no host's skew affects."""
        ...

    async def round_trip[T](self, request: Callable[[], T], *, may_be_late: bool = False) -> Outcome[T] | None:
        """Run `request` at the store, even if the caller is cancelled meanwhile.

        Return None on a timeout, after which a request that `may_be_late` may still run.
        """
        ...

    async def deliver_event(self) -> bool:
        """Wait for a watch event to cross the network. Return False on a timeout."""
        ...


class EntityStoreConnection(Protocol):
    """The simulated network path between a process and an entity store."""

    store: Any
    """The `MemoryEntityStore`."""

    @property
    def available(self) -> bool:
        """Whether the store is running."""
        ...

    async def round_trip[T](self, request: Callable[[], T]) -> Outcome[T] | None:
        """Run `request` at the store. Return None on a timeout, after which it may still run."""
        ...


class SeededProcess(Protocol):
    """A process whose run must depend only on a seed."""

    name: str
    """The host name and process number, as `HOST:NUMBER`."""
    random: Random


@final
class VirtualProcess:
    """The `SeededProcess` of a test on the virtual clock, outside a simulation."""

    def __init__(self, seed: int) -> None:
        self.name: str = "test:1"
        self.random: Random = Random(f"{seed} {self.name}")
        self.cron_start: float | None = None
        """The real time from which the cron schedules of an app have counted, if there were any."""


class Environment(SeededProcess, Protocol):
    """What a simulated process uses in place of the operating system. Types from higher layers appear as `Any`."""

    state: dict[object, Any]
    """The values of `PerProcess` variables."""

    @property
    def files(self) -> Any:
        """The host's `FileLayer`."""
        ...

    def time(self) -> float:
        """Return the host's wall-clock time in seconds since the epoch."""
        ...

    def clock_steps(self) -> int:
        """Return how often the test has set the host's wall clock."""
        ...

    def refuse(self, feature: str) -> NoReturn:
        """Fail the run because it uses `feature`, which cannot be simulated, and raise `RuntimeError`."""
        ...

    def open_signal_receiver(self, *signals: int) -> AbstractContextManager[AsyncIterator[int]]:
        """Replace `trio.open_signal_receiver`."""
        ...

    def connect_store(self, url: str, limits: Any, /, *, payloads: bool) -> AbstractContextManager[StoreConnection]:
        """Connect to the store that replaces the server or file at `url`."""
        ...

    def connect_entity_store(self, name: str, create: Callable[[], object], /, *, local: bool) -> EntityStoreConnection:
        """Connect to an entity store, calling `create` on first use. A `local` store belongs to this host."""
        ...


ENVIRONMENT: Final[ContextVar[Environment | None]] = ContextVar("tenure_environment", default=None)

simulated_environment: Final = ENVIRONMENT.get

VIRTUAL_PROCESS: Final[ContextVar[VirtualProcess | None]] = ContextVar("tenure_virtual_process", default=None)

_SYSTEM_RANDOM: Final = SystemRandom()


def seeded_process() -> SeededProcess | None:
    """Return the process of a simulation or of another test on the virtual clock, or None in production."""
    return simulated_environment() or VIRTUAL_PROCESS.get()


def new_random(seed: int | None = None) -> Random:
    """Return a new generator. Without `seed`, it is seeded by the operating system or the test kit."""
    process = seeded_process()
    return Random(process.random.getrandbits(64) if seed is None and process is not None else seed)


def process_name() -> str:
    """Return `HOST:PID`, or a name that a seeded test can reproduce."""
    process = seeded_process()
    return f"{os.uname().nodename}:{os.getpid()}" if process is None else process.name


def id_random() -> Random:
    """Return the generator for unique IDs. It is cryptographic, except in a simulation. Use `secrets` for secrets."""
    environment = simulated_environment()
    return _SYSTEM_RANDOM if environment is None else environment.random


def wall_time() -> float:
    """Return the time in seconds since the epoch."""
    environment = simulated_environment()
    return time.time() if environment is None else environment.time()


@final
class PerProcess[T]:
    """A variable, initially None, of an object that may be a module global. Each process has its own."""

    def __init__(self) -> None:
        self._state: dict[object, Any] = {}

    def get(self) -> T | None:
        return self._current().get((self, os.getpid()))

    def set(self, value: T) -> None:
        self._current()[self, os.getpid()] = value

    def _current(self) -> dict[object, Any]:
        environment = simulated_environment()
        return self._state if environment is None else environment.state
