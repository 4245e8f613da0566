"""Parsing of Redis store URLs."""

import re
from urllib.parse import quote, unquote

import attrs

from leases._net._credentials import Credentials
from leases._net._endpoint import Endpoint, TlsFiles
from leases._net._url import StoreUrl
from lifecycle._util._durations import to_seconds

DEFAULT_PORT = 6379
DEFAULT_USER = "default"
SENTINEL_PORT = 26379
SCHEMES = ("redis", "rediss", "redis+sentinel", "rediss+sentinel")
_SENTINEL_OPTIONS = ("sentinel-user", "sentinel-password-file", "sentinel-password-env")


@attrs.frozen
class SentinelSettings:
    """The Sentinels, the name under which they monitor the primary, and their own login."""

    endpoints: tuple[Endpoint, ...]
    service: str
    credentials: Credentials | None = None


@attrs.frozen
class RedisUrl:
    """A parsed `redis://[user@]host:port/db?option=value&...` URL. Use `rediss://` for TLS.

    The defaults are port 6379, database 0 and user *default*.

    - `password-file=` or `password-env=`: the source of the password. Inline passwords are not supported.
    - `ca=`, `cert=`, `key=`: PEM files, with `rediss://` only.
    - `db=`: the database, as an alternative to the path.
    - `timeout=`: the timeout per call in seconds (default 5). See `RedisPayloads` for large values.
    - `min-replicas=`: how many replicas must acknowledge a put before it returns (default 0). With Sentinel, every
      write then also checks that no failover overlapped it.

    `redis+sentinel://[user@]host:port,host:port/service/db` finds the primary through Sentinel; `rediss+sentinel://`
    uses TLS. The hosts are the Sentinels (default port 26379), and `endpoint` is the first of them. If they require a
    login, add `sentinel-password-file=` or `sentinel-password-env=`, and optionally `sentinel-user=`.

    Password and certificate files are reloaded on the next connection.

    `str(url)` omits the options and is safe to log.
    """

    endpoint: Endpoint
    db: int = 0
    tls: TlsFiles | None = None
    credentials: Credentials | None = None
    timeout: float = attrs.field(default=5.0, converter=to_seconds)
    sentinel: SentinelSettings | None = None
    min_replicas: int = 0

    def __str__(self) -> str:
        user = "" if self.credentials is None else f"{self.credentials.user}@"
        return self._format("rediss" if self.endpoint.tls else "redis", user)

    @property
    def uid(self) -> str:
        """Identifies the database by its address, without the user and TLS. A failover does not change it."""
        return self._format("redis", "")

    def _format(self, scheme: str, user: str) -> str:
        if self.sentinel is None:
            return f"{scheme}://{user}{self.endpoint}/{self.db}"
        hosts = ",".join(sorted(map(str, self.sentinel.endpoints)))
        return f"{scheme}+sentinel://{user}{hosts}/{quote(self.sentinel.service, safe='')}/{self.db}"

    @classmethod
    def parse(cls, url: str) -> RedisUrl:
        """Parse a URL. Raises `StoreUrlInvalid`, whose message omits anything that could be a secret."""
        parsed = StoreUrl(url, schemes=SCHEMES, options=("db", "min-replicas", *_SENTINEL_OPTIONS))
        tls = _tls(parsed)
        if parsed.scheme.endswith("+sentinel"):
            endpoints = parsed.endpoints(SENTINEL_PORT, tls=tls is not None)
            service, _, db = parsed.path.partition("/")
            if not service:
                raise parsed.invalid(f"the service name is missing; write '{parsed.scheme}://host:port/service'")
            user = parsed.options.get("sentinel-user", "")
            login = parsed.credentials(user, default_user=DEFAULT_USER, prefix="sentinel-")
            sentinel = SentinelSettings(endpoints, unquote(service), login)
        else:
            endpoints, db, sentinel = parsed.endpoints(DEFAULT_PORT, tls=tls is not None), parsed.path, None
            if len(endpoints) != 1 or any(option in parsed.options for option in _SENTINEL_OPTIONS):
                raise parsed.invalid(f"multiple hosts and sentinel- options require '{parsed.scheme}+sentinel://'")
        return cls(
            endpoints[0],
            _db(parsed, db),
            tls,
            parsed.credentials(parsed.user, default_user=DEFAULT_USER),
            parsed.timeout(),
            sentinel,
            _integer(parsed, "min-replicas", parsed.options.get("min-replicas", "0")),
        )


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
