"""The clients that need no running app: those that connect on demand, as in a web process, and those of tests."""

import sys
from collections.abc import Awaitable, Callable, Sequence
from copy import copy
from functools import partial
from typing import Final, final
from weakref import WeakKeyDictionary

import trio

from actors._jobs._queues import ENQUEUE_TIMEOUT, EnqueueRetry, JobRequest, needs_table, refusal_on_etcd
from actors._jobs.table._blocking import BlockingStore, blocking_store, close_stores, no_fork
from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import Inserted, NewJob
from leases import open_store
from lifecycle._util._environment import id_random, simulated_environment, wall_time
from lifecycle._util._parse import backend_of, is_postgres_url
lazy from actors._jobs.registry._definition import Registry
lazy from actors._jobs.table._manual import ManualStore
lazy from actors._jobs.table._protocol import JobStore
lazy from actors.entities._for_app import KeyRange, Row, open_entity_store

from ._base import ON_TRIO, Client, Command

_unattended: Final[WeakKeyDictionary[Registry, ManualStore]] = WeakKeyDictionary()


def on_demand(registry: Registry, url: str) -> Client:
    """Return the client for a store. This does no I/O."""
    if (backend := backend_of(url)) == "memory":
        return _Unreachable(registry, url)
    if simulated_environment() is not None:
        return _Simulated(registry, url)
    return (OnDemand if backend in ("postgres", "sqlite") else _Etcd)(registry, url)


def disconnect(registry: Registry) -> None:
    """Close the connections of an app's clients."""
    close_stores(registry)
    if (on_etcd := sys.modules.get("actors._jobs.etcd._queues")) is not None:
        on_etcd.close_senders(registry)


class OnDemand(Client):
    """Uses the job table with blocking calls."""

    def _store(self, feature: str) -> BlockingStore:
        if (store := blocking_store(self.url, self.registry.name, self.registry)) is None:
            raise needs_table(feature)
        return store

    def _now(self) -> float:
        return wall_time()

    async def _insert(self, feature: str, rows: Sequence[NewJob], is_batch: bool, deadline: float) -> Inserted:
        store = self._store(feature)
        if is_batch:
            return store.insert_all(rows, deadline)
        return Inserted([rows[0].id]) if store.insert(rows[0], deadline) else Inserted([], rows[0].queue)

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        retry, deadline = EnqueueRetry(requests, self.registry, self.url), self.caller.clock() + ENQUEUE_TIMEOUT

        async def insert() -> Inserted:
            now = self._now()
            rows = [each.row(self.registry, now) for each in requests]
            return await self._insert("enqueue()", rows, is_batch, deadline)

        return await retry.run(insert, partial(self._wait, retry, deadline), id_random())

    async def _wait(self, retry: EnqueueRetry, deadline: float, delay: float) -> None:
        if self.caller.clock() + delay >= deadline:
            raise retry.timed_out() from retry.error
        await self.caller.sleep(delay)

    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        return not (await self._insert("Calling an entity", [row], False, self.caller.clock() + seconds)).full_queue

    async def scan_states(self, keys: KeyRange) -> list[Row]:
        with no_fork:
            from actors.entities._for_app import scan_on_demand  # noqa: PLC0415 (under the lock)

        return await scan_on_demand(self.url, self._store("Listing entities"), keys)

    async def run[T](self, feature: str, command: Command[T]) -> T:
        return await command(self._store(feature).control)


@final
class _Etcd(OnDemand):
    """etcd has no job table, so this client can only enqueue plain jobs."""

    has_table = False

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        if is_batch or requests[0].lock:
            raise refusal_on_etcd(requests[0])
        with no_fork:
            from actors._jobs.etcd._queues import enqueue_in_thread  # noqa: PLC0415 (under the lock)

        enqueue_in_thread(self.registry, self.url, requests[0])
        return [requests[0].id]


@final
class _Unreachable(OnDemand):
    """A store in memory exists only while its app is running."""

    def _store(self, feature: str) -> BlockingStore:
        raise RuntimeError(
            f"Cannot reach an in-memory store, because app {self.registry.name!r} is not running in this process, so a "
            "job would be lost. Make the call inside `async with app.open()`, or in a synchronous test inside "
            "`with app.testing()`."
        )


@final
class _Simulated(OnDemand):
    """A simulated host opens the store for each call."""

    caller = ON_TRIO

    async def call[T](self, function: Callable[[], Awaitable[T]]) -> T:
        return await function()

    def call_blocking[T](self, function: Callable[[], Awaitable[T]]) -> T:
        return trio.from_thread.run(function)

    async def _insert(self, feature: str, rows: Sequence[NewJob], is_batch: bool, deadline: float) -> Inserted:
        return await self._with_table(feature, lambda jobs: jobs.insert_all(rows))

    async def scan_states(self, keys: KeyRange) -> list[Row]:
        async with open_entity_store(self.url, None) as store:
            return await store.scan(keys)

    async def run[T](self, feature: str, command: Command[T]) -> T:
        return await self._with_table(feature, lambda jobs: command(jobs.control))

    async def _with_table[T](self, feature: str, function: Callable[[JobStore], Awaitable[T]]) -> T:
        async with open_store(self.url) as store:
            if (jobs := await open_job_store(store, self.registry.name)) is not None:
                return await function(jobs)
        raise needs_table(feature)


class ManualClient(OnDemand):
    """Uses a `ManualStore`, which has no worker."""

    ignores_connection = True

    def __init__(self, registry: Registry, store: ManualStore) -> None:
        super().__init__(registry, store.uid)
        self.store: ManualStore = store

    def _store(self, feature: str) -> ManualStore:
        return self.store

    def _now(self) -> float:
        return self.store.now()

    async def _wait(self, retry: EnqueueRetry, deadline: float, delay: float) -> None:
        if retry.is_full:  # Nothing will make room.
            raise retry.full()
        await super()._wait(retry, deadline, delay)

    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        raise RuntimeError(f"In a test, call the entities of app {self.registry.name!r} inside `with app.testing()`")

    async def scan_states(self, keys: KeyRange) -> list[Row]:
        raise RuntimeError(f"In a test, list the entities of app {self.registry.name!r} inside `with app.testing()`")


def client_in_tests(chosen: Client) -> Client:
    """Return the client for a framework's tests outside `App.testing`. Unless the app is running, no job runs."""
    if isinstance(chosen, _Unreachable):
        registry = chosen.registry
        store = _unattended.get(registry) or _unattended.setdefault(registry, ManualStore(registry.name))
        return ManualClient(registry, store)
    if not is_postgres_url(chosen.url):  # It has no transactions to join.
        chosen = copy(chosen)
        chosen.ignores_connection = True
    return chosen
