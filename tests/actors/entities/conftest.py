"""Fixtures for stores and running entities."""

import logging
from contextlib import asynccontextmanager

import pytest
import trio

from actors.entities import EntitySettings, MemoryEntityStore, open_entities
from actors.entities._stores._memory import MemoryEntityClient
from actors.testing import open_test_system

from ._journal import Journal


@pytest.fixture
def serve():
    """Return a function that starts a system with entities. All its calls share one store."""
    store = MemoryEntityStore()

    @asynccontextmanager
    async def start(*types, channels=None, **settings):
        async with (
            open_test_system(shutdown_within=30) as start.system,
            open_entities(
                start.system, *types or [Journal], store=store, channels=channels, settings=EntitySettings(**settings)
            ) as entities,
        ):
            yield entities

    start.store = store
    return start


class StoreFaults:
    """Delays and failures for the memory store, and a record of its calls."""

    def __init__(self, monkeypatch):
        self.delay = 0.0
        self.errors = {"commit": [], "load": [], "request_ids": [], "renew": [], "due": []}
        self.applies_failed_calls = False
        self.calls = {name: [] for name in self.errors}
        self.failed = []
        for name in self.errors:
            monkeypatch.setattr(MemoryEntityClient, name, self._wrap(name, getattr(MemoryEntityClient, name)))

    def _wrap(self, name, method):
        async def call(client, *args):
            await trio.sleep(self.delay if name == "commit" else 0)
            if self.errors[name]:
                self.failed.append(lambda: method(client, *args))
                if self.applies_failed_calls:
                    await method(client, *args)
                raise self.errors[name].pop(0)
            result = await method(client, *args)
            self.calls[name].append((args, result))
            return result

        return call


@pytest.fixture
def log(caplog):
    """Like `caplog`, but also in a simulation, whose records do not propagate."""
    logger = logging.getLogger("tenure.actors.entities")
    logger.addHandler(caplog.handler)
    yield caplog
    logger.removeHandler(caplog.handler)


def sql(store, statement, *parameters):
    """Run a statement on the tables of a memory store, and return its rows."""
    return store._database.execute(statement, parameters).fetchall()


def fence(store):
    """Increment all epochs of a memory store behind its hosts' backs, as `tenure entities` does."""
    sql(store, "UPDATE tenure_entity_partitions SET epoch = epoch + 1")


@pytest.fixture
def faults(monkeypatch):
    return StoreFaults(monkeypatch)
