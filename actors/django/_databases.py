"""Find the store that belongs to an entry of `DATABASES`.

Design: A URL identifies a store in caches and in comparisons, so on PostgreSQL the first one stays for as long as the
settings lead to the same place. Each new connection asks the engine again, through `LOGINS`.
"""

import re
from collections.abc import Mapping
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qs, quote, urlencode, urlsplit

from django.db import DatabaseError, connections
lazy from psycopg import pq

from leases._sql.postgres._logins import LOGINS

from ._sqlite_store import sqlite_url

_stores: Final[dict[str, tuple[dict[str, Any], str | None]]] = {}
"""By alias, the last settings and their URL."""


def store_of(alias: str) -> str | None:
    """Return the URL of a database's store, or None if it can have none. Raises the errors of its engine."""
    known, old = _stores.get(alias, ({}, None))
    if connections.settings[alias] == known:
        return old
    connection, url = connections[alias], None
    if connection.vendor == "sqlite":
        url = sqlite_url(connection.settings_dict)
    elif connection.vendor == "postgresql":
        url = _ask_engine(alias)
        url = old if old is not None and is_same_place(old, url) else url
        LOGINS.setdefault(url, partial(_next_login, alias, url))
    _stores[alias] = {**connections.settings[alias]}, url  # The engine may have changed them.
    if old is not None and all(old != each for _, each in [*_stores.values()]):
        LOGINS.pop(old, None)
    return url


def _next_login(alias: str, url: str) -> str:
    """A store stays where it is if the settings are changed to another database, as by the test runner."""
    return _ask_engine(alias) if store_of(alias) == url else url


def _ask_engine(alias: str) -> str:
    connection = connections[alias]
    return postgres_url(connection.get_connection_params(), connection.settings_dict["OPTIONS"].get("assume_role"))


def postgres_url(parameters: Mapping[str, object], role: str | None = None) -> str:
    """Return the URL for the arguments of psycopg's `connect`, and for a role to assume."""
    given = {"dbname" if name == "database" else name: value for name, value in parameters.items()}  # as in psycopg2
    options = {
        name: str(int(value) if isinstance(value, bool) else value)
        for name in _for_libpq(given)
        if name != "client_encoding" and isinstance(value := given[name], (str, int, Path))
    }
    if role:
        escaped = re.sub(r"([\s\\])", r"\\\1", role)
        options["options"] = f"{options.get('options', '')} -c role={escaped}".strip()
    login = ":".join(quote(options.pop(name, ""), safe="") for name in ("user", "password")).removesuffix(":")
    address = ""
    if re.fullmatch(r"[\w.-]+", options.get("host", "")):  # not a socket, an IPv6 address or a list
        address = f"{options.pop('host')}:{options.pop('port', '')}".removesuffix(":")
    database = quote(options.pop("dbname", ""), safe="")
    query = urlencode(options, quote_via=quote)
    return f"postgresql://{login and f'{login}@'}{address}/{database}{query and f'?{query}'}"


def _for_libpq(parameters: Mapping[str, object]) -> list[str]:
    """Leave out the names that the driver or the engine consumes."""
    if find_spec("psycopg") is None:  # Opening the store will say that.
        return [*parameters]
    known = {each.keyword.decode() for each in pq.Conninfo.parse(b"")}
    return [name for name in parameters if name in known]


def is_same_place(first: str, second: str) -> bool:
    """Return whether two URLs name the same server, database and session options, whatever their logins are."""

    def place(url: str) -> object:
        parts = urlsplit(url)
        options = [parse_qs(parts.query).get(name) for name in ("service", "host", "hostaddr", "port", "options")]
        return parts.scheme, parts.netloc.rpartition("@")[2], parts.path, options

    return place(first) == place(second)


def is_same_database(first: str, second: str) -> bool:
    """Return whether two aliases have the same store, also with other roles or through a pooler."""
    one, other = store_of(first), store_of(second)
    if one is None or other is None or one == other:
        return one is not None and one == other
    if {connections[first].vendor, connections[second].vendor} != {"postgresql"}:
        return False
    try:
        return _identity(first) == _identity(second)
    except DatabaseError:  # The application's own role may be unable to log in where migrations run.
        return is_same_place(one, other)


def _identity(alias: str) -> object:
    with connections[alias].cursor() as cursor:
        cursor.execute("SELECT pg_postmaster_start_time(), current_database(), current_schema()")
        return cursor.fetchone()
