"""A scriptable lease backend and a store wrapper that records calls."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager
from itertools import pairwise
from typing import Any, Literal

import attrs
import trio

from leases import KeepaliveSettings, LeaseManager, StoreClosed, StoreLimits, StoreUnavailable
from lifecycle._util._background import running as beside

Answers = dict[int, float]
Behaviour = Callable[["FakeBackend", Collection[int]], Awaitable[Answers]]


@attrs.frozen
class Call:
    """The time and leases of a recorded call."""

    time: float
    ids: tuple[int, ...]


async def answer(backend: FakeBackend, ids: Collection[int]) -> Answers:
    """Renew existing leases and report 0 for the others."""
    return {lease_id: backend.renew(lease_id) for lease_id in ids}


async def fail(backend: FakeBackend, ids: Collection[int]) -> Answers:
    """Fail immediately."""
    raise StoreUnavailable(backend.uid, "keep_alive", "planted")


async def hang(backend: FakeBackend, ids: Collection[int]) -> Answers:
    """Never reply."""
    await trio.sleep_forever()
    raise AssertionError


async def lose_reply(backend: FakeBackend, ids: Collection[int]) -> Answers:
    """Renew the leases but lose the reply."""
    await answer(backend, ids)
    return await hang(backend, ids)


async def silent(backend: FakeBackend, ids: Collection[int]) -> Answers:
    """Reply for the first lease only."""
    return await answer(backend, list(ids)[:1])


def after(seconds: float, then: Behaviour = answer) -> Behaviour:
    """Return a delayed version of a behavior."""

    async def behaviour(backend: FakeBackend, ids: Collection[int]) -> Answers:
        await trio.sleep(seconds)
        return await then(backend, ids)

    return behaviour


@attrs.define(eq=False)
class FakeBackend:
    """A lease backend on Trio's clock. `script` has the behaviors of the next calls, and `behaves` is the default."""

    uid: str = "fake:1"
    limits: StoreLimits = attrs.field(factory=lambda: StoreLimits(min_ttl=1))
    behaves: Behaviour = answer
    script: list[Behaviour] = attrs.field(factory=list[Behaviour])
    calls: list[Call] = attrs.field(factory=list[Call])
    in_flight: int = 0
    most_in_flight: int = 0
    closed: bool = False
    ttls: dict[int, float] = attrs.field(factory=dict[int, float])
    ends: dict[int, float] = attrs.field(factory=dict[int, float])

    def make(self, lease_id: int, ttl: float) -> int:
        """Grant a lease, now."""
        self.ttls[lease_id] = ttl
        self.ends[lease_id] = trio.current_time() + ttl
        return lease_id

    def alive(self, lease_id: int) -> bool:
        """Return whether the lease exists."""
        return self.ends.get(lease_id, 0.0) > trio.current_time()

    def renew(self, lease_id: int) -> float:
        """Reset the TTL of a lease."""
        if not self.alive(lease_id):
            return 0.0
        self.ends[lease_id] = trio.current_time() + self.ttls[lease_id]
        return self.ttls[lease_id]

    async def keep_alive(self, lease_ids: Collection[int]) -> Answers:
        """Record the call and run the next behavior."""
        self.calls.append(Call(trio.current_time(), tuple(lease_ids)))
        self.in_flight += 1
        self.most_in_flight = max(self.most_in_flight, self.in_flight)
        try:
            await trio.lowlevel.checkpoint()
            if self.closed:
                raise StoreClosed(self.uid)
            return await (self.script.pop(0) if self.script else self.behaves)(self, lease_ids)
        finally:
            self.in_flight -= 1

    def times(self, lease_id: int) -> list[float]:
        """Return the times of a lease's renewal requests."""
        return [call.time for call in self.calls if lease_id in call.ids]

    def gaps(self, lease_id: int, start: float = 0.0) -> list[float]:
        """Return the intervals between renewals of a lease."""
        times = [start, *self.times(lease_id)]
        return [later - earlier for earlier, later in pairwise(times)]


class Recorder:
    """A store wrapper that records calls and can make them fail or hang."""

    def __init__(self, store: Any) -> None:
        self.store = store
        self.log: list[tuple[str, tuple[Any, ...]]] = []
        self.state: Literal["up", "down", "hung"] = "up"

    def __getattr__(self, name: str) -> Any:
        found = getattr(self.store, name)
        if not callable(found):
            return found

        async def call(*args: Any, **kwargs: Any) -> Any:
            self.log.append((name, args))
            if self.state == "down":
                await trio.lowlevel.checkpoint()
                raise StoreUnavailable(self.store.uid, name, "planted")
            if self.state == "hung":
                await trio.sleep_forever()
            return await found(*args, **kwargs)

        return call

    def count(self, name: str) -> int:
        """Return the number of calls to a method."""
        return sum(called == name for called, _ in self.log)


@asynccontextmanager
async def running(
    settings: KeepaliveSettings | None = None, *, seed: int | None = 1, suspended: Callable[[], float] = lambda: 0.0
) -> AsyncGenerator[LeaseManager]:
    """Run a lease manager for the duration of the block."""
    manager = LeaseManager(settings=settings, seed=seed, suspended=suspended)
    async with beside(manager.run):
        yield manager
