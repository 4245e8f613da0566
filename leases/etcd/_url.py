"""The URL of a store on etcd."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal
from urllib.parse import unquote

import attrs

from .._net._credentials import Credentials
from .._net._endpoint import Endpoint, TlsFiles
from .._net._url import StoreUrl

if TYPE_CHECKING:
    from collections.abc import Mapping

Rpc = Literal["gateway", "etcd3py"]
"""A transport: see `EtcdUrl`."""

DEFAULT_PORT = 2379
DEFAULT_PREFIX = "tenure"
_RPCS: Mapping[str, Rpc] = {"gateway": "gateway", "etcd3py": "etcd3py"}


@attrs.frozen
class EtcdUrl:
    """`etcd://[user@]host:port,host:port/prefix?option=value&...`, read and checked.

    All endpoints are members of one cluster; a port that is not named is 2379. All keys of the store are below the
    `prefix`, which is *tenure* if none is named. Options:

    - `rpc=gateway` or `rpc=etcd3py`: use one transport for all calls (see `docs/operations/etcd.md`); without it, each for what it
      does best.
    - `tls=true`, or any of `ca=`, `cert=`, `key=`: TLS, with PEM files.
    - `password-file=` or `password-env=`: where the password of `user` is read from. A URL never holds one.
    - `timeout=`: seconds that one call may take, 5 if nothing is said.

    As text it is without its files: it may be logged.
    """

    endpoints: tuple[Endpoint, ...]
    prefix: str = DEFAULT_PREFIX
    rpc: Rpc | None = None
    tls: TlsFiles | None = None
    credentials: Credentials | None = None
    timeout: float = 5.0

    def __str__(self) -> str:
        user = "" if self.credentials is None else f"{self.credentials.user}@"
        return f"etcd://{user}{','.join(map(str, self.endpoints))}/{self.prefix}"

    @property
    def uid(self) -> str:
        """Names the cluster: its endpoints in order, whatever order they are given in. The prefix is no part of it,
        since leases belong to the cluster."""
        return f"etcd://{','.join(sorted(map(str, self.endpoints)))}"

    @classmethod
    def parse(cls, url: str) -> EtcdUrl:
        """Parse a URL. Raises StoreUrlInvalid, whose message omits anything that could be a secret."""
        parsed = StoreUrl(url, schemes=("etcd",), options=("rpc", "tls"))
        tls = _tls(parsed)
        return cls(
            parsed.endpoints(DEFAULT_PORT, tls=tls is not None),
            _prefix(parsed),
            _rpc(parsed),
            tls,
            parsed.credentials(parsed.user),
            parsed.timeout(),
        )


def _prefix(url: StoreUrl) -> str:
    if not url.path:
        return DEFAULT_PREFIX
    try:
        prefix = unquote(url.path, errors="strict")
    except UnicodeDecodeError:
        raise url.invalid("the key prefix is not valid UTF-8") from None
    if not all(prefix.split("/")):
        raise url.invalid("the key prefix has an empty segment; remove trailing or doubled slashes")
    return prefix


def _rpc(url: StoreUrl) -> Rpc | None:
    rpc = url.options.get("rpc")
    if rpc is not None and rpc not in _RPCS:
        raise url.invalid(f"rpc={rpc!r} is neither 'gateway' nor 'etcd3py'")
    return None if rpc is None else _RPCS[rpc]


def _tls(url: StoreUrl) -> TlsFiles | None:
    files, enabled = url.tls_files(), url.options.get("tls")
    if enabled not in (None, "true", "false"):
        raise url.invalid(f"tls={enabled!r} is neither 'true' nor 'false'")
    if files == TlsFiles():
        return files if enabled == "true" else None
    if enabled == "false":
        raise url.invalid("tls=false conflicts with ca=, cert= and key=")
    return files
