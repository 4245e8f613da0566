"""The seam between Tenure and the machine: randomness, the wall clock, threads, signals, files and stores.

In production, `simulated_environment()` is None and the functions here use the operating system. A simulation sets
`ENVIRONMENT` for the tasks of each host. The network needs no seam, because Trio's socket factory is replaceable.
"""

from __future__ import annotations

import time
from contextvars import ContextVar
from random import Random, SystemRandom
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar, TypeVarTuple

import trio

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable
    from contextlib import AbstractContextManager

    from outcome import Outcome

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


class StoreConnection(Protocol):
    """The simulated network path between a process and a store."""

    client: Any
    """A `MemoryClient` of the store."""

    async def round_trip(self, request: Callable[[], T]) -> Outcome[T] | None:
        """Run `request` at the store, even if the caller is cancelled meanwhile. Return None on a timeout."""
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

    async def round_trip(self, request: Callable[[], T]) -> Outcome[T] | None:
        """Run `request` at the store. Return None on a timeout, after which it may still run."""
        ...


class Environment(Protocol):
    """What a simulated process uses in place of the operating system. Types from higher layers appear as `Any`."""

    name: str
    """The host name and process number, as `HOST:NUMBER`."""
    random: Random
    files: Any
    """The host's `FileLayer`."""

    def time(self) -> float:
        """Return the host's wall-clock time in seconds since the epoch."""
        ...

    def start_thread(self, work: Callable[[], T], deliver: Callable[[Outcome[T]], object], name: str, /) -> None:
        """Replace `trio.lowlevel.start_thread_soon`."""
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

_SYSTEM_RANDOM: Final = SystemRandom()


def new_random(seed: int | None = None) -> Random:
    """Return a new generator. Without `seed`, it is seeded by the operating system or the simulation."""
    environment = simulated_environment()
    return Random(environment.random.getrandbits(64) if seed is None and environment is not None else seed)


def id_random() -> Random:
    """Return the generator for unique IDs. It is cryptographic, except in a simulation. Use `secrets` for secrets."""
    environment = simulated_environment()
    return _SYSTEM_RANDOM if environment is None else environment.random


def wall_time() -> float:
    """Return the time in seconds since the epoch."""
    environment = simulated_environment()
    return time.time() if environment is None else environment.time()


async def run_in_thread(
    fn: Callable[[*Ts], T], /, *args: *Ts, abandon_on_cancel: bool = False, limiter: trio.CapacityLimiter | None = None
) -> T:
    """Call `trio.to_thread.run_sync`, or its simulated equivalent."""
    environment = simulated_environment()
    if environment is None:
        return await trio.to_thread.run_sync(fn, *args, abandon_on_cancel=abandon_on_cancel, limiter=limiter)
    await trio.lowlevel.checkpoint_if_cancelled()
    send, receive = trio.open_memory_channel["Outcome[T]"](1)
    environment.start_thread(lambda: fn(*args), send.send_nowait, "worker")
    with trio.CancelScope(shield=not abandon_on_cancel):
        return (await receive.receive()).unwrap()
    raise AssertionError("nothing cancels this scope")
