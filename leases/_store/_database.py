"""How a coordination store lends its database to a higher layer, which keeps tables of its own there.

The borrower shares the store's connections, so it holds nothing, and works for as long as the store is open.
"""

from __future__ import annotations

from typing import NamedTuple
lazy from pathlib import Path

lazy from leases.memory._network import SimulatedNetwork
lazy from leases.postgres._session import Session
lazy from leases.sqlite._store import SqliteStore
lazy from lifecycle._util._environment import StoreConnection

lazy from ._protocol import CoordinationStore


class PostgresDatabase(NamedTuple):
    session: Session


class SqliteDatabase(NamedTuple):
    store: SqliteStore
    """Its thread runs the borrower's statements."""
    path: Path


class MemoryDatabase(NamedTuple):
    network: SimulatedNetwork
    """The path from a client to the server, with the faults of that client."""
    connection: StoreConnection | None
    """The path from a simulated host, or None outside a simulation."""


type Database = PostgresDatabase | SqliteDatabase | MemoryDatabase


def database_of(store: CoordinationStore) -> Database | None:
    """Return the `database_` of a store, or None for etcd and for an application's own store. Does no I/O."""
    database: Database | None = getattr(store, "database_", None)
    return database
