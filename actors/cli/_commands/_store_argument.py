"""Resolve an argument that names a store, as a URL or as MODULE:APP. Keep imports cheap: `tenure tubes` loads this."""

import re

from lifecycle._util._parse import backend_of, normalize_url
from lifecycle._util._redact import redact
lazy from actors.app import App
lazy from actors.app._internals import required_partitions
lazy from leases._sql.sqlite._url import SqliteUrl

lazy from ._entry_point import load_app, shared_store

_SCHEMES = ("embedded", "etcd", "postgres", "postgresql", "redis", "rediss", "sqlite")
"""These are never module names: `sqlite:state` is a file, and the others are mistyped URLs, maybe with a password."""


class StoreArgument:
    """The store that an argument names. For MODULE:APP it imports the app, and raises `InvalidEntryPoint`."""

    def __init__(self, text: str) -> None:
        self.url = text
        self.app: App | None = None
        match = re.fullmatch(r"([\w./-]+):[^\W\d]\w*", text.strip())
        if match is not None and match[1].lower() not in _SCHEMES:
            self.app = load_app(match[0], "MODULE:APP or a store URL, such as sqlite:PATH")
            self.url = shared_store(match[0], self.app)

    @property
    def cluster(self) -> str | None:
        """The cluster of the app's channels and nodes, or None for a URL."""
        return None if self.app is None else self.app.name

    @property
    def partitions(self) -> int | None:
        """The partition count that the app requires of its entity store, or None for any."""
        return None if self.app is None else required_partitions(self.app)


def store_url(text: str | None) -> str | None:
    """Return the URL that an optional argument names. Raises `InvalidEntryPoint`."""
    return None if text is None else StoreArgument(text).url


def describe_store(url: str) -> str:
    """Return a valid URL without its credentials, and with an absolute path if it names a file."""
    url = normalize_url(url)
    if backend_of(url) == "sqlite":
        url = f"sqlite:{SqliteUrl.parse(url).path}"
    return redact(url)
