"""The clients of a process that does not run the app, such as a web process or a script. They connect on demand."""

from __future__ import annotations

import sys
import time
from functools import partial
from typing import TYPE_CHECKING, TypeVar, final

import trio

from actors.app._queues import ENQUEUE_TIMEOUT, EnqueueRetry, needs_table, refusal_on_etcd
from leases import open_store
from leases._jobs._blocking import blocking_store, close_stores, no_fork
from leases._jobs._protocol import open_job_store
from leases._jobs._values import Inserted
from lifecycle._util._environment import id_random, simulated_environment, wall_time
from lifecycle._util._parse import backend_of
from lifecycle._util._redact import redact

from ._base import ON_TRIO, Client, Command

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from actors.app._queues import JobRequest
    from actors.app._registry._definition import Registry
    from leases._jobs._blocking import BlockingStore
    from leases._jobs._protocol import JobStore
    from leases._jobs._values import NewJob

T = TypeVar("T")


def on_demand(registry: Registry, url: str) -> Client:
    """Return the client for a store. This does no I/O."""
    if (backend := backend_of(url)) == "memory":
        return Unreachable(registry, url)
    if simulated_environment() is not None:
        return _Simulated(registry, url)
    return (BlockingClient if backend in ("postgres", "sqlite") else _Etcd)(registry, url)


def disconnect(registry: Registry) -> None:
    """Close the connections of an app's clients."""
    close_stores(registry)
    if (on_etcd := sys.modules.get("actors.app._channels._sender")) is not None:
        on_etcd.close_senders(registry)


class BlockingClient(Client):
    """Uses the job table with blocking calls."""

    def _store(self, feature: str) -> BlockingStore:
        store = blocking_store(self.url, self.registry.name, self.registry)
        if store is None:
            raise needs_table(feature)
        return store

    def _now(self) -> float:
        return time.time()

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        store = self._store("enqueue()")
        retry, deadline = EnqueueRetry(requests, self.registry, store.uid), time.monotonic() + ENQUEUE_TIMEOUT

        async def insert() -> Inserted:
            now = self._now()
            rows = [each.row(self.registry, now) for each in requests]
            if is_batch:
                return store.insert_all(rows, deadline)
            return Inserted([rows[0].id]) if store.insert(rows[0], deadline) else Inserted([], rows[0].queue)

        return await retry.run(insert, partial(self._wait, retry, deadline), id_random())

    async def _wait(self, retry: EnqueueRetry, deadline: float, delay: float) -> None:
        if time.monotonic() + delay >= deadline:
            raise retry.timed_out() from retry.error
        await self.caller.sleep(delay)

    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        return self._store("Calling an entity").insert(row, time.monotonic() + seconds)

    async def run(self, feature: str, command: Command[T]) -> T:
        return await command(self._store(feature).control)


@final
class _Etcd(BlockingClient):
    """It has no table, and can only enqueue plain jobs."""

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        if is_batch or requests[0].lock:
            raise refusal_on_etcd(requests[0])
        with no_fork:
            from actors.app._channels._sender import enqueue_in_thread

        enqueue_in_thread(self.registry, self.url, requests[0])
        return [requests[0].id]


@final
class Unreachable(BlockingClient):
    """A store in memory exists only while its app is running."""

    def _store(self, feature: str) -> BlockingStore:
        raise RuntimeError(
            f"Cannot reach an in-memory store, because app {self.registry.name!r} is not running in this process, so a "
            "job would be lost. Make the call inside `async with app.open()`, or in a synchronous test inside "
            "`with app.testing()`."
        )


@final
class _Simulated(Client):
    """A simulated host opens the store for each call."""

    caller = ON_TRIO

    async def call(self, function: Callable[[], Awaitable[T]]) -> T:
        return await function()

    def call_blocking(self, function: Callable[[], Awaitable[T]]) -> T:
        return trio.from_thread.run(function)

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        def insert(jobs: JobStore) -> Awaitable[Inserted]:
            return jobs.insert_all([each.row(self.registry, wall_time()) for each in requests])

        retry = EnqueueRetry(requests, self.registry, redact(self.url, brief=True))
        with trio.move_on_after(ENQUEUE_TIMEOUT):
            return await retry.run(partial(self._with_table, "enqueue()", insert), trio.sleep, id_random())
        raise retry.timed_out() from retry.error

    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        return not await self._with_table("Calling an entity", lambda jobs: jobs.insert([row]))

    async def run(self, feature: str, command: Command[T]) -> T:
        return await self._with_table(feature, lambda jobs: command(jobs.control))

    async def _with_table(self, feature: str, function: Callable[[JobStore], Awaitable[T]]) -> T:
        async with open_store(self.url) as store:
            if (jobs := await open_job_store(store, self.registry.name)) is not None:
                return await function(jobs)
        raise needs_table(feature)
