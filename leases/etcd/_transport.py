"""Selection of the transport for each kind of request."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager

import attrs

from .._errors import Etcd3PyMissing
from ._gateway import Gateway
from ._protocol import CONCURRENCY
lazy from .._net._endpoint import Endpoint
lazy from ._etcd3py import Etcd3Py
lazy from ._http import PooledConnection
lazy from ._protocol import CallKind, Transport
lazy from ._url import EtcdUrl

NATIVE_KINDS: frozenset[CallKind] = frozenset({"keepalive", "commit"})
"""Frequent requests, which use the native transport to save CPU (see `benchmarks/README.md`)."""


async def open_transport(url: EtcdUrl) -> Transport:
    """Return the transport that the URL selects, by default the hybrid, or the native one without etcd3-py.

    Its imports are complete and it has capacity for `CONCURRENCY`, so no call spends its timeout waiting for either.
    Raises `Etcd3PyMissing` only for `rpc=etcd3py`.
    """
    connections = sum(CONCURRENCY.values())
    native = Gateway(tls=url.tls, connections=connections)
    if url.rpc == "gateway":
        return native
    threads = Etcd3Py(tls=url.tls, connections=connections)
    try:
        await threads.load()
    except Etcd3PyMissing:
        if url.rpc == "etcd3py":
            raise
        return native
    return threads if url.rpc == "etcd3py" else HybridTransport(threads, native)


@attrs.frozen
class HybridTransport:
    """A transport that uses the native client for watches, keepalives and commits, and etcd3-py for the rest."""

    control: Transport
    native: Transport

    async def call(
        self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, token: str | None, deadline: float
    ) -> bytes:
        transport = self.native if kind in NATIVE_KINDS else self.control
        return await transport.call(endpoint, path, body, kind=kind, token=token, deadline=deadline)

    def stream(
        self, endpoint: Endpoint, path: str, body: bytes, *, token: str | None, deadline: float
    ) -> AbstractAsyncContextManager[PooledConnection]:
        return self.native.stream(endpoint, path, body, token=token, deadline=deadline)

    async def reset(self, endpoint: Endpoint) -> None:
        await self.control.reset(endpoint)
        await self.native.reset(endpoint)

    async def aclose(self) -> None:
        try:
            await self.control.aclose()
        finally:
            await self.native.aclose()
