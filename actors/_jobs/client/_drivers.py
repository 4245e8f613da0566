"""Run one query on a connection of psycopg 3 or 2, Django, SQLAlchemy or asyncpg, without importing any of them.

A query has three `%s`, or any number for Django, and one value. The functions for blocking connections never suspend.
"""

import sys
from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Any, Final

from actors._errors import InvalidSetting

type Arguments = tuple[object, ...]
type Query = Callable[[Any, str, Arguments], Awaitable[Any]]

_NUMBERED: Final = "$1", "$2", "$3"


def query_for(connection: object, *, is_async: bool) -> Query:
    """Return the function that runs a query on `connection`. Raises `TypeError`."""
    cls = connection.__class__  # An instrumented connection is a proxy that reports the class of the real one.
    query, found_async = _driver_of(cls)  # type: ignore[arg-type]
    if query is not None and found_async == is_async:
        return query
    name = f"{cls.__module__}.{cls.__qualname__}"
    if query is None:
        raise TypeError(
            "connection must be a connection of psycopg, psycopg2, asyncpg, Django or SQLAlchemy, or a SQLAlchemy "
            f"session (got {name}). For a pool, an engine or a cursor, pass the connection that has the transaction."
        )
    if found_async:
        raise TypeError(f"connection is async (got {name}). Use `await job.enqueue(...)` or `await app.enqueue_many`.")
    raise TypeError(f"connection is blocking (got {name}). Use enqueue_sync(...) or enqueue_many_sync(...).")


def check_unused(connection: object, *, is_async: bool) -> None:
    """Raise the `TypeError` of `query_for` for an object of these libraries. Others may be test doubles."""
    if connection.__class__.__module__.startswith(("psycopg", "asyncpg", "django.", "sqlalchemy.")):
        query_for(connection, is_async=is_async)


def sqlstate_of(error: BaseException | None) -> str | None:
    """Return PostgreSQL's code for the error of a driver, which Django or SQLAlchemy may have wrapped."""
    if error is None:
        return None
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None) or sqlstate_of(error.__cause__)


@lru_cache(64)
def _driver_of(cls: type) -> tuple[Query | None, bool]:
    for module, name, query, is_async in _DRIVERS:
        if issubclass(cls, getattr(sys.modules.get(module), name, ())):
            return query, is_async
    return None, False


def _require_postgres(vendor: object) -> None:
    if vendor != "postgresql":
        raise InvalidSetting(
            f"connection must lead to the app's PostgreSQL database (got one to {vendor}). Enqueue after the commit."
        )


def _psycopg_cursor(connection: Any, sql: str) -> tuple[Any, str]:
    psycopg = sys.modules["psycopg"]
    cursor = connection.cursor(row_factory=psycopg.rows.tuple_row)
    is_raw = issubclass(connection.cursor_factory, (psycopg.RawCursor, psycopg.AsyncRawCursor))
    return cursor, sql % _NUMBERED if is_raw else sql


async def _psycopg(connection: Any, sql: str, arguments: Arguments) -> Any:
    cursor, sql = _psycopg_cursor(connection, sql)
    return _fetch(cursor, sql, arguments)


async def _psycopg_async(connection: Any, sql: str, arguments: Arguments) -> Any:
    cursor, sql = _psycopg_cursor(connection, sql)
    async with cursor:
        await cursor.execute(sql, arguments)
        return (await cursor.fetchone())[0]


async def _psycopg2(connection: Any, sql: str, arguments: Arguments) -> Any:
    return _fetch(connection.cursor(cursor_factory=sys.modules["psycopg2.extensions"].cursor), sql, arguments)


async def _django(connection: Any, sql: str, arguments: Arguments) -> Any:
    _require_postgres(getattr(connection, "vendor", None))
    # As for the ORM's writes: after an error that the caller catches, the block must not appear to commit.
    with sys.modules["django.db.transaction"].mark_for_rollback_on_error(connection.alias):
        return _fetch(connection.cursor(), sql, arguments)


def _fetch(cursor: Any, sql: str, arguments: Arguments) -> Any:
    with cursor:
        cursor.execute(sql, arguments)
        return cursor.fetchone()[0]


async def _asyncpg(connection: Any, sql: str, arguments: Arguments) -> Any:
    return await connection.fetchval(sql % _NUMBERED, *arguments)


@lru_cache(16)
def _clause(sql: str) -> object:
    return sys.modules["sqlalchemy"].text(sql % (":a", ":b", ":c"))


def _scalar(connection: Any, sql: str, arguments: Arguments) -> Any:
    _require_postgres(connection.dialect.name)
    return connection.scalar(_clause(sql), dict(zip("abc", arguments, strict=True)))


async def _sqlalchemy(connection: Any, sql: str, arguments: Arguments) -> Any:
    return _scalar(connection, sql, arguments)


async def _sqlalchemy_async(connection: Any, sql: str, arguments: Arguments) -> Any:
    return await _scalar(connection, sql, arguments)


async def _session(session: Any, sql: str, arguments: Arguments) -> Any:
    try:
        connection = session.connection()
    except sys.modules["sqlalchemy.exc"].UnboundExecutionError:
        connection = session.connection(bind_arguments={"bind": _postgres_bind(session)})
    return _scalar(connection, sql, arguments)


async def _session_async(session: Any, sql: str, arguments: Arguments) -> Any:
    try:
        connection = await session.connection()
    except sys.modules["sqlalchemy.exc"].UnboundExecutionError:
        bind = _postgres_bind(session)
        bind = getattr(bind, "sync_connection", bind.sync_engine)
        connection = await session.connection(bind_arguments={"bind": bind})
    return await _scalar(connection, sql, arguments)


def _postgres_bind(session: Any) -> Any:
    """Return the only engine or connection for PostgreSQL in `session.binds`, which is public since SQLAlchemy 2.1."""
    binds = {bind for bind in getattr(session, "binds", {}).values() if bind.dialect.name == "postgresql"}
    if len(binds) != 1:
        raise InvalidSetting(
            f"connection is a session without a default bind, so it needs exactly one for PostgreSQL (found "
            f"{len(binds)}). Pass session.connection(bind_arguments={{'mapper': MODEL}}), with a model in the app's "
            "database."
        )
    return binds.pop()


_DRIVERS: Final[tuple[tuple[str, str, Query, bool], ...]] = (
    ("psycopg", "Connection", _psycopg, False),
    ("psycopg", "AsyncConnection", _psycopg_async, True),
    ("psycopg2.extensions", "connection", _psycopg2, False),
    ("asyncpg", "Connection", _asyncpg, True),
    ("asyncpg.pool", "PoolConnectionProxy", _asyncpg, True),
    ("django.db.backends.base.base", "BaseDatabaseWrapper", _django, False),
    ("django.utils.connection", "ConnectionProxy", _django, False),
    ("sqlalchemy.engine", "Connection", _sqlalchemy, False),
    ("sqlalchemy.orm", "Session", _session, False),
    ("sqlalchemy.orm", "scoped_session", _session, False),
    ("sqlalchemy.ext.asyncio", "AsyncConnection", _sqlalchemy_async, True),
    ("sqlalchemy.ext.asyncio", "AsyncSession", _session_async, True),
    ("sqlalchemy.ext.asyncio", "async_scoped_session", _session_async, True),
)
"""A module, its class, the function for that, and whether it is async."""
