"""Which transport carries which calls."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

from .._net._endpoint import TlsFiles
from ._gateway import Gateway

if TYPE_CHECKING:
    from contextlib import AbstractAsyncContextManager

    from .._net._endpoint import Endpoint
    from ._call import CallKind, Chunks, Transport
    from ._url import EtcdUrl

HOT: frozenset[CallKind] = frozenset({"keepalive", "commit"})
"""What comes often: there etcd3-py costs two to three times the CPU (see `docs/etcd.md`)."""


def transport_for(url: EtcdUrl) -> Transport:
    """The one that the URL names, or else both, each for what it does best."""
    files = url.tls or TlsFiles()
    if url.rpc == "gateway":
        return Gateway(tls=files)
    from ._etcd3py import Etcd3Py

    threads = Etcd3Py(tls=files)
    return threads if url.rpc == "etcd3py" else Both(threads, Gateway(tls=files))


@attrs.frozen
class Both:
    """Control calls by etcd3-py; watches, keepalives and gathered commits by the native gateway client."""

    control: Transport
    native: Transport

    async def call(
        self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, token: str | None, deadline: float
    ) -> bytes:
        transport = self.native if kind in HOT else self.control
        return await transport.call(endpoint, path, body, kind=kind, token=token, deadline=deadline)

    def stream(
        self, endpoint: Endpoint, path: str, body: bytes, *, token: str | None, deadline: float
    ) -> AbstractAsyncContextManager[Chunks]:
        return self.native.stream(endpoint, path, body, token=token, deadline=deadline)

    async def reset(self, endpoint: Endpoint) -> None:
        await self.control.reset(endpoint)
        await self.native.reset(endpoint)

    async def aclose(self) -> None:
        try:
            await self.control.aclose()
        finally:
            await self.native.aclose()
