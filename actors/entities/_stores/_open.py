"""Open an entity store by URL."""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing
from typing import Final, Literal

from actors._errors import InvalidSetting
from leases import StoreError, StoreUrlInvalid
from lifecycle._util._environment import Environment, simulated_environment
from lifecycle._util._parse import backend_of, database_name, normalize_url
from lifecycle._util._redact import redact
from lifecycle._util._setup_errors import opening
lazy from leases._sql.sqlite._url import SqliteUrl

from ._memory import MemoryEntityClient, MemoryEntityStore
from ._metadata import check_partitions
lazy from ._postgres._store import open_postgres
lazy from ._protocol import EntityStore
lazy from ._sqlite._store import open_sqlite

_EMBEDDED: Final = "embedded:"
_EXPECTED: Final = "'sqlite:PATH', 'postgresql://HOST/DATABASE' or 'embedded:'"


def open_entity_store(
    where: str | MemoryEntityStore, partitions: int | None
) -> AbstractAsyncContextManager[EntityStore]:
    """Open an entity store for an `async with` block, and create its tables if they are missing.

    Args:
        where: A URL or a `MemoryEntityStore`.
        partitions: The number of partitions per entity type. None means the stored count, or the default if the store
            is new.

    Raises:
        StoreUrlInvalid: The URL is invalid.
        InvalidSetting: The store has a different partition map. Nothing was written.
        StoreError: The store cannot be opened.
    """
    check_partitions(partitions)
    if isinstance(where, MemoryEntityStore):
        return _open_memory(MemoryEntityClient(where, _EMBEDDED), partitions)
    backend = entity_backend_of(where)
    if backend == "memory":
        return open_entity_store(MemoryEntityStore(), partitions)
    if (environment := simulated_environment()) is not None:
        return _open_memory(_simulated_client(environment, where), partitions)
    if backend == "sqlite":
        return opening(lambda: open_sqlite(where, partitions), StoreError)
    return opening(lambda: open_postgres(where, partitions), StoreError)


def admin_url(where: str | MemoryEntityStore) -> str | None:
    """Return a URL of the same database that survives a change of directory, or None if the store is in memory."""
    if not isinstance(where, str) or entity_backend_of(where) == "memory" or simulated_environment() is not None:
        return None
    if entity_backend_of(where) == "postgres":
        return where
    url = SqliteUrl.parse(where)
    return f"sqlite:{url.path}?timeout={url.timeout:f}"


def entity_backend_of(url: object) -> Literal["memory", "sqlite", "postgres"]:
    """Return the backend that a URL selects. Raises `StoreUrlInvalid`, or `InvalidSetting` if it is not a string."""
    if not isinstance(url, str):
        raise InvalidSetting(f"store must be a MemoryEntityStore or a URL: {_EXPECTED} (got {type(url).__name__})")
    backend = backend_of(url)
    if backend is None or backend == "etcd":
        raise StoreUrlInvalid(redact(normalize_url(url)), f"expected {_EXPECTED}")
    return backend


def _simulated_client(environment: Environment, url: str) -> MemoryEntityClient:
    """Connect to the memory store that replaces a file of this host, or the database with this name on any server."""
    location = normalize_url(url).partition("?")[0]
    local = backend_of(url) == "sqlite"
    uid = location if local else f"postgresql:///{database_name(url)}"
    connection = environment.connect_entity_store(uid, MemoryEntityStore, local=local)
    return MemoryEntityClient(connection.store, uid, connection)


@asynccontextmanager
async def _open_memory(client: MemoryEntityClient, partitions: int | None) -> AsyncGenerator[EntityStore]:
    with closing(client):
        await client.open(partitions)
        yield client
