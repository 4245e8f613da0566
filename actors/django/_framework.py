"""Give apps Django's default database, its transactions, and an in-memory store under its test runner."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final
from urllib.parse import quote, unquote, urlencode, urlsplit

from django.core.signals import request_finished
from django.db import DEFAULT_DB_ALIAS, connections

from actors.app._client._on_demand import client_in_tests
from actors.app._framework import Framework
from lifecycle._util._parse import is_postgres_url

from ._project import configured_apps, is_testing

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from actors.app._framework import Block


CONNECTION_AGE: Final = 600
"""Seconds for which a worker keeps a connection that would have been pooled."""

_NOT_FOR_LIBPQ: Final = ("assume_role", "isolation_level", "pool", "prepare_threshold", "server_side_binding")


@final
class Django(Framework):
    """See `Framework`."""

    def __init__(self) -> None:
        self._store: tuple[dict[str, Any], str | None] = {}, None  # the last settings, and their URL
        self._is_shared: dict[tuple[str, str | None], bool] = {}
        self.replace_client = lambda chosen: client_in_tests(chosen) if is_testing() else chosen

    def store(self) -> str | None:
        settings, (known, url) = connections.settings[DEFAULT_DB_ALIAS], self._store
        if settings != known:
            convert = {"postgresql": postgres_url, "sqlite": sqlite_url}.get(connections[DEFAULT_DB_ALIAS].vendor)
            url = None if convert is None else convert(settings)
            self._store = {**settings}, url
        return url

    def required_store(self) -> str | None:
        return "embedded:" if is_testing() else None

    def transaction(self, url: str, is_reached_by: Callable[[object], bool]) -> object:
        """Outside a transaction, Tenure's own connection is better: it wakes the workers, and waits out an outage."""
        connection = connections[DEFAULT_DB_ALIAS]
        is_closed = connection.connection is None and not connection.in_atomic_block
        commits_at_once = connection.settings_dict["AUTOCOMMIT"] if is_closed else connection.autocommit
        if commits_at_once or connection.vendor != "postgresql":
            return None
        urls = url, (own := self.store())
        if url != own and urls not in self._is_shared:  # Several URLs can lead to one database, as through a pooler.
            self._is_shared[urls] = is_postgres_url(url) and is_reached_by(connection)
        return connection if url == own or self._is_shared[urls] else None

    def open_blocks(self) -> Sequence[Block]:
        """Django reports no commit of a transaction that is managed by hand, and that of a `TestCase` never comes."""
        opened: list[Any] = connections.all(initialized_only=True)
        blocks = [each for each in opened if each.in_atomic_block and each.commit_on_exit]
        return () if not blocks or is_testing() else blocks

    def call_after_requests(self, function: Callable[..., None]) -> None:
        request_finished.connect(function)

    def command(self, name: str, target: str) -> list[str]:
        if "tenure_jobs" not in sys.argv:
            return super().command(name, target)
        aliases = {each.target: alias for alias, each in configured_apps().items()}
        backend = ["--backend", aliases[target]] if len(aliases) > 1 else []
        return ["python", sys.argv[0], "tenure_worker" if name == "run" else "tenure_jobs", *backend]

    def child_imports(self) -> list[str]:
        return ["actors.django._child"]


def replace_pools() -> None:
    """Give each thread of a worker a persistent connection instead of one from Django's pool.

    A pool is sized for short requests, so long jobs would make the others time out. One with callbacks is kept.
    """
    connections.close_all()
    for alias, settings in connections.settings.items():
        connection: Any = connections[alias]
        if connection.vendor == "postgresql" and (pool := settings["OPTIONS"].get("pool")):
            connection.close_pool()
            settings["CONN_HEALTH_CHECKS"] = True
            if pool is True or not any(map(callable, pool.values())):
                settings.update(OPTIONS={**settings["OPTIONS"], "pool": False}, CONN_MAX_AGE=CONNECTION_AGE)


def postgres_url(settings: Mapping[str, Any]) -> str:
    """Return the store in the database of an entry of `DATABASES`."""
    given = settings["OPTIONS"]
    options = {
        name: str(int(value) if isinstance(value, bool) else value)
        for name, value in given.items()
        if name not in _NOT_FOR_LIBPQ and isinstance(value, (str, int, Path))
    }
    if role := given.get("assume_role"):
        escaped = re.sub(r"([\s\\])", r"\\\1", role)
        options["options"] = f"{options.get('options', '')} -c role={escaped}".strip()
    options |= {name.lower(): str(settings[name]) for name in ("USER", "PASSWORD", "HOST", "PORT") if settings[name]}
    login = ":".join(quote(options.pop(name, ""), safe="") for name in ("user", "password")).removesuffix(":")
    address = ""
    if re.fullmatch(r"[\w.-]+", options.get("host", "")):  # not a socket, an IPv6 address or a list
        address = f"{options.pop('host')}:{options.pop('port', '')}".removesuffix(":")
    database, query = quote(settings["NAME"] or "", safe=""), urlencode(options, quote_via=quote)
    return f"postgresql://{login and f'{login}@'}{address}/{database}{query and f'?{query}'}"


def sqlite_url(settings: Mapping[str, Any]) -> str | None:
    """Return a file beside that of an entry of `DATABASES`, whose write lock a transaction of Django may be holding."""
    name = str(settings["NAME"])
    if not name or ":memory:" in name or "mode=memory" in name:
        return None
    path = Path(unquote(urlsplit(name).path) if name.startswith("file:") else name).absolute()
    return f"sqlite:{path.with_suffix(f'.tenure{path.suffix}')}"
