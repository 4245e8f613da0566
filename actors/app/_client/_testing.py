"""The clients that tests install, so that their jobs reach no real store."""

from __future__ import annotations

import time
from copy import copy
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary

from lifecycle._util._parse import is_postgres_url

from ._on_demand import BlockingClient, Unreachable

if TYPE_CHECKING:
    from actors.app._queues import EnqueueRetry
    from actors.app._registry._definition import Registry
    from leases._jobs._manual import ManualStore
    from leases._jobs._values import NewJob

    from ._base import Client

_unattended: Final[WeakKeyDictionary[Registry, ManualStore]] = WeakKeyDictionary()


class ManualClient(BlockingClient):
    """Uses a `ManualStore`, which has no worker."""

    ignores_connection = True

    def __init__(self, registry: Registry, store: ManualStore) -> None:
        super().__init__(registry, store.uid)
        self.store: ManualStore = store

    def _store(self, feature: str) -> ManualStore:
        return self.store

    def _now(self) -> float:
        return time.time() + self.store.ahead

    async def _wait(self, retry: EnqueueRetry, deadline: float, delay: float) -> None:
        if retry.is_full:  # Nothing will make room.
            raise retry.full()
        await super()._wait(retry, deadline, delay)

    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        raise RuntimeError(f"In a test, call the entities of app {self.registry.name!r} inside `with app.testing()`")


def client_in_tests(chosen: Client) -> Client:
    """Return the client for a framework's tests outside `App.testing`. Unless the app is running, no job runs."""
    if isinstance(chosen, Unreachable):
        from leases._jobs._manual import ManualStore

        registry = chosen.registry
        store = _unattended.get(registry) or _unattended.setdefault(registry, ManualStore(registry.name))
        return ManualClient(registry, store)
    if not is_postgres_url(chosen.url):  # It has no transactions to join.
        chosen = copy(chosen)
        chosen.ignores_connection = True
    return chosen
