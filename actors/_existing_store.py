"""Keep the commands and calls that inspect or change a store from creating one."""

import os
from contextlib import closing
from importlib.util import find_spec
lazy import sqlite3  # Other backends must work on a Python built without it.

import trio

from leases import LeasesError
from lifecycle._util._environment import simulated_environment
from lifecycle._util._parse import backend_of
lazy from leases._sql.sqlite._connection import GuardedConnection
lazy from leases._sql.sqlite._url import SqliteUrl
lazy from leases.postgres._store import has_store


async def missing_store(url: object) -> str | None:
    """Return an error message if `url` is a URL and opening it would create a store.

    Raises the errors of connecting to PostgreSQL. Other mistakes are left for the opening.
    """
    await trio.lowlevel.checkpoint()
    if not isinstance(url, str) or simulated_environment() is not None:
        return None
    backend = backend_of(url)
    if backend == "postgres" and find_spec("psycopg") is not None and not await has_store(url):
        return "the database has no coordination store; check its name and the search_path"
    return await trio.to_thread.run_sync(_missing_file, url) if backend == "sqlite" else None


def _missing_file(url: str) -> str | None:
    try:
        path = SqliteUrl.parse(url).path
        if not os.path.exists(path):
            return f"there is no store at {path}; check the path and its permissions"
        if not path.is_file():
            return None
        with closing(GuardedConnection(path, f"sqlite:{path}")) as file:
            is_empty = not file.sql.execute("SELECT 1 FROM sqlite_master LIMIT 1").fetchall()
    except LeasesError, sqlite3.Error, OSError:
        return None
    return f"there is no store in {path}: the database is empty; check the path" if is_empty else None
