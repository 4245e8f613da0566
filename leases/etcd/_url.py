"""Parsing of etcd store URLs."""

from collections.abc import Mapping
from typing import Literal
from urllib.parse import unquote

import attrs

from lifecycle._util._durations import to_seconds
from lifecycle._util._parse import BOOLEANS

from .._net._credentials import Credentials
from .._net._endpoint import Endpoint, TlsFiles
from .._net._url import StoreUrl

Rpc = Literal["gateway", "etcd3py"]
"""The name of a transport; see `EtcdUrl`."""

DEFAULT_PORT = 2379
DEFAULT_PREFIX = "tenure"
_RPCS: Mapping[str, Rpc] = {"gateway": "gateway", "etcd3py": "etcd3py"}


@attrs.frozen
class EtcdUrl:
    """A parsed `etcd://[user@]host:port,host:port/prefix?option=value&...` URL.

    All endpoints must belong to one cluster. The default port is 2379, and the default key prefix is *tenure*.

    - `rpc=gateway` or `rpc=etcd3py`: use one transport for all calls instead of both.
    - `tls=true`, or any of the PEM files `ca=`, `cert=` and `key=`: use TLS. Without `ca=`, the system's certificate
      authorities verify the server.
    - `password-file=` or `password-env=`: the source of the password. Inline passwords are not supported.
    - `timeout=`: the timeout per call in seconds, or with a unit (default 5).

    The password is read at each login, and the PEM files are reloaded after a failed handshake, so you can rotate both
    without a restart.

    The timeout includes retries and the login. It excludes the time that a call waits behind other calls, as long as
    the server keeps replying to those. With several endpoints, a login first gives each of them 2 s, and only then
    waits longer for one. So with three endpoints, a login that takes 2.5 s needs a timeout of about 8.5 s.

    `str(url)` omits the options and is safe to log.
    """

    endpoints: tuple[Endpoint, ...]
    prefix: str = DEFAULT_PREFIX
    rpc: Rpc | None = None
    tls: TlsFiles | None = None
    credentials: Credentials | None = None
    timeout: float = attrs.field(default=5.0, converter=to_seconds)
    untrimmed_prefix_: str | None = attrs.field(default=None, kw_only=True, eq=False, repr=False)
    """Internal: the prefix as written, if `parse` removed whitespace from it."""

    def __str__(self) -> str:
        user = "" if self.credentials is None else f"{self.credentials.user}@"
        return f"etcd://{user}{','.join(map(str, self.endpoints))}/{self.prefix}"

    @property
    def uid(self) -> str:
        """The cluster's identifier: its sorted endpoints. It omits the prefix because leases are cluster-wide."""
        return f"etcd://{','.join(sorted(map(str, self.endpoints)))}"

    @classmethod
    def parse(cls, url: str) -> EtcdUrl:
        """Parse a URL. Raises `StoreUrlInvalid`, whose message omits anything that could be a secret."""
        parsed = StoreUrl(url, schemes=("etcd",), options=("rpc", "tls"))
        tls = _tls(parsed)
        return cls(
            parsed.endpoints(DEFAULT_PORT, tls=tls is not None),
            _prefix(parsed),
            _rpc(parsed),
            tls,
            parsed.credentials(parsed.user),
            parsed.timeout(),
            untrimmed_prefix_=None if parsed.raw_path == parsed.raw_path.strip() else unquote(parsed.raw_path),
        )


def _prefix(url: StoreUrl) -> str:
    if not url.path:
        return DEFAULT_PREFIX
    try:
        prefix = unquote(url.path, errors="strict")
    except UnicodeDecodeError:
        raise url.invalid("the key prefix is not valid UTF-8") from None
    if not all(prefix.split("/")):
        raise url.invalid("the key prefix has an empty segment; remove doubled slashes")
    return prefix


def _rpc(url: StoreUrl) -> Rpc | None:
    rpc = url.options.get("rpc")
    if rpc is not None and rpc.lower() not in _RPCS:
        raise url.invalid(f"rpc={rpc!r} is neither 'gateway' nor 'etcd3py'")
    return None if rpc is None else _RPCS[rpc.lower()]


def _tls(url: StoreUrl) -> TlsFiles | None:
    files, text = url.tls_files(), url.options.get("tls", "")
    enabled = BOOLEANS.get(text.lower())
    if text and enabled is None:
        raise url.invalid(f"tls={text!r} is neither 'true' nor 'false'")
    if files == TlsFiles():
        return files if enabled else None
    if enabled is False:
        raise url.invalid("tls=false conflicts with ca=, cert= and key=")
    return files
