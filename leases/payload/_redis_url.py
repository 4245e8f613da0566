"""The URL of a Redis."""

from __future__ import annotations

import re

import attrs

from .._net._credentials import Credentials
from .._net._endpoint import Endpoint, TlsFiles
from .._net._url import StoreUrl

DEFAULT_PORT = 6379
DEFAULT_USER = "default"
_SCHEMES = ("redis", "rediss")


@attrs.frozen
class RedisUrl:
    """`redis://[user@]host:port/db?option=value&...`, read and checked. `rediss://` means TLS.

    A port that is not named is 6379, a database 0, a user *default*. Options:

    - `password-file=` or `password-env=`: where the password of the user is read from. A URL never holds one.
    - `ca=`, `cert=`, `key=`: PEM files, with `rediss://` only.
    - `db=`: the database, instead of naming it in the path.
    - `timeout=`: seconds that one call may take, 5 if nothing is said; more for large values, see `RedisPayloads`.

    As text it is without its files: it may be logged.
    """

    endpoint: Endpoint
    db: int = 0
    tls: TlsFiles | None = None
    credentials: Credentials | None = None
    timeout: float = 5.0

    def __str__(self) -> str:
        user = "" if self.credentials is None else f"{self.credentials.user}@"
        return f"redis{'s' if self.endpoint.tls else ''}://{user}{self.endpoint}/{self.db}"

    @property
    def uid(self) -> str:
        """Names the database: the same for all who reach it at this host and port, with TLS or without."""
        return f"redis://{self.endpoint}/{self.db}"

    @classmethod
    def parse(cls, url: str) -> RedisUrl:
        """Parse a URL. Raises StoreUrlInvalid, whose message omits anything that could be a secret."""
        parsed = StoreUrl(url, schemes=_SCHEMES, options=("db",))
        tls = _tls(parsed)
        endpoints = parsed.endpoints(DEFAULT_PORT, tls=tls is not None)
        if len(endpoints) > 1:
            raise parsed.invalid("only one server is allowed")
        credentials = parsed.credentials(parsed.user, default_user=DEFAULT_USER)
        return cls(endpoints[0], _db(parsed, parsed.path), tls, credentials, parsed.timeout())


def _db(url: StoreUrl, path: str) -> int:
    if path and "db" in url.options:
        raise url.invalid("the database is given both in the path and as db=")
    return _integer(url, "the database", path or url.options.get("db", "0"))


def _integer(url: StoreUrl, name: str, text: str) -> int:
    if not re.fullmatch("[0-9]{1,5}", text):
        raise url.invalid(f"{name} must be an integer from 0 to 99999")
    return int(text)


def _tls(url: StoreUrl) -> TlsFiles | None:
    files = url.tls_files()
    if url.scheme.startswith("rediss"):
        return files
    if files != TlsFiles():
        raise url.invalid(f"ca=, cert= and key= require TLS; write '{url.scheme.replace('redis', 'rediss')}://'")
    return None
