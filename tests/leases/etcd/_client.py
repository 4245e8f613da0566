"""Calls through either etcd transport."""

import sys
import traceback
from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager

import pytest
import trio
import trio.testing

from leases._errors import NotSent
from leases._net._endpoint import Endpoint
from leases.etcd import _etcd3py_session
from leases.etcd._etcd3py import Etcd3Py
from leases.etcd._gateway import Gateway
from leases.etcd._http import PooledConnection
from leases.etcd._protocol import CallKind, SentUnanswered

from ._fake_server import Peer

SOON = 5.0


class Client:
    """A convenience wrapper around a transport to one endpoint."""

    def __init__(self, endpoint: Endpoint, transport: Etcd3Py | Gateway) -> None:
        self.endpoint = endpoint
        self.transport = transport

    async def call(
        self,
        path: str = "/v3/kv/range",
        body: bytes = b'{"key":"aw=="}',
        *,
        kind: CallKind = "read",
        token: str | None = None,
        within: float = SOON,
    ) -> bytes:
        deadline = trio.current_time() + within
        return await self.transport.call(self.endpoint, path, body, kind=kind, token=token, deadline=deadline)

    def stream(self, body: bytes = b"{}", *, within: float = SOON) -> AbstractAsyncContextManager[PooledConnection]:
        deadline = trio.current_time() + within
        return self.transport.stream(self.endpoint, "/v3/watch", body, token=None, deadline=deadline)

    async def fails(self, *, kind: CallKind = "read", within: float = SOON) -> NotSent | SentUnanswered:
        """Make a call that gets no response, and return its error."""
        with pytest.raises((NotSent, SentUnanswered)) as caught:
            await self.call(kind=kind, within=within)
        return caught.value


@asynccontextmanager
async def client(endpoint: Endpoint, transport: Etcd3Py | Gateway) -> AsyncGenerator[Client]:
    try:
        yield Client(endpoint, transport)
    finally:
        await transport.aclose()
    assert busy_threads() == 0


@asynccontextmanager
async def talking(peer: Peer, transport: Etcd3Py | Gateway) -> AsyncGenerator[Client]:
    async with peer.listening() as endpoint, client(endpoint, transport) as talker:
        yield talker


def busy_threads() -> int:
    """Count the threads that are in a call, including abandoned ones."""
    return sum(
        any(frame.f_code.co_filename == _etcd3py_session.__file__ for frame, _ in traceback.walk_stack(top))
        for top in sys._current_frames().values()
    )
