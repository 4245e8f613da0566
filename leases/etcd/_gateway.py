"""The Trio-native transport: pooled HTTP/1.1 connections to etcd's JSON gateway."""

from __future__ import annotations

import math
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager

import attrs
import trio

from .._errors import NotSent
from .._net._dial import StoreDialer
from .._net._endpoint import Endpoint, TlsFiles
from ._http import H11Connection
from ._protocol import SentUnanswered
lazy from ._http import PooledConnection
lazy from ._protocol import CallKind

_PRESUME_DEAD_AFTER = 0.5  # Seconds without a response before a connection is presumed dead.


@attrs.define
class _EndpointPool:
    """The connection pool of one endpoint. `generation` counts resets.

    `silent` is the start time of the last unanswered request. Connections that were idle then are discarded, because a
    NAT or proxy usually drops all its connections together.
    """

    slots: trio.Semaphore
    idle: list[tuple[PooledConnection, float]] = attrs.field(factory=list)  # With the time of last use, oldest first.
    generation: int = 0
    silent: float = -math.inf

    async def acquire(self) -> None:
        """Take a slot. It yields to other tasks only if none is free, because the request will yield anyway."""
        await trio.lowlevel.checkpoint_if_cancelled()
        try:
            self.slots.acquire_nowait()
        except trio.WouldBlock:
            await self.slots.acquire()


class Gateway:
    """A `Transport` that runs on Trio without threads.

    It never retries. A connection is closed if its request fails or is cancelled, and idle connections are checked
    before reuse.

    Args:
        tls: Certificate files for TLS endpoints.
        connections: Maximum concurrent requests per endpoint. Others wait until their deadline.
        streams: Maximum open streaming responses in total. Others wait until their deadline.
        connect: The connection timeout in seconds.
        idle: Seconds after which an idle connection is discarded.
        dial: A connection factory to use instead of TCP and TLS.
    """

    def __init__(
        self,
        *,
        tls: TlsFiles | None = None,
        connections: int = 48,
        streams: int = 1024,
        connect: float = 2.0,
        idle: float = 30.0,
        dial: Callable[[Endpoint], Awaitable[trio.abc.Stream]] | None = None,
    ) -> None:
        self._dialer: StoreDialer = StoreDialer(tls or TlsFiles(), connect)
        self._dial: Callable[[Endpoint], Awaitable[trio.abc.Stream]] = dial or self._dialer
        self._connections: int = connections
        self._streams: trio.Semaphore = trio.Semaphore(streams)
        self._idle: float = idle
        self._pools: dict[Endpoint, _EndpointPool] = {}
        self._open: set[PooledConnection] = set()
        self._closed: bool = False

    async def call(
        self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, token: str | None, deadline: float
    ) -> bytes:
        if (pool := self._pools.get(endpoint)) is None:
            pool = self._pools[endpoint] = _EndpointPool(trio.Semaphore(self._connections))
        connection: PooledConnection | None = None
        with trio.CancelScope(deadline=deadline):
            await pool.acquire()
            generation, began = pool.generation, math.inf
            try:
                connection = await self._take_idle(pool) or await self._connect(endpoint)
                began = trio.current_time()
                return await connection.call(path, body, token)
            except NotSent as error:
                self._dialer.reload_after(error)
                raise
            except trio.Cancelled:
                if trio.current_time() >= began + _PRESUME_DEAD_AFTER:
                    pool.silent = max(pool.silent, began)
                raise
            finally:
                pool.slots.release()
                if connection is not None:
                    if connection.reusable and generation == pool.generation and not self._closed:
                        pool.idle.append((connection, trio.current_time()))
                    else:
                        await self._close(connection)  # noqa: ASYNC102 (it closes forcefully)
        raise _timeout_error(connection)

    @asynccontextmanager
    async def stream(
        self, endpoint: Endpoint, path: str, body: bytes, *, token: str | None, deadline: float
    ) -> AsyncGenerator[PooledConnection]:
        with trio.CancelScope(deadline=deadline) as waiting:
            await self._streams.acquire()
        if waiting.cancelled_caught:
            raise NotSent("too many streams are open")
        try:
            connection = await self._open_stream(endpoint, path, body, token, deadline)
            try:
                yield connection
            finally:
                await self._close(connection)  # noqa: ASYNC102 (it closes forcefully)
        finally:
            self._streams.release()

    async def reset(self, endpoint: Endpoint) -> None:
        pool = self._pools.get(endpoint)
        if pool is not None:
            pool.generation += 1
            with trio.CancelScope(shield=True):
                while pool.idle:
                    await self._close(pool.idle.pop()[0])

    async def aclose(self) -> None:
        self._closed = True
        with trio.CancelScope(shield=True):  # Never blocks, and must finish even if cancelled.
            while self._open:
                await trio.aclose_forcefully(self._open.pop())
        await trio.lowlevel.checkpoint()

    async def _take_idle(self, pool: _EndpointPool) -> PooledConnection | None:
        """Return the most recently used healthy connection, closing expired and suspect ones."""
        latest = max(trio.current_time() - self._idle, pool.silent)
        while pool.idle and pool.idle[0][1] <= latest:
            await self._close(pool.idle.pop(0)[0])
        while pool.idle:
            connection, _ = pool.idle.pop()
            if not connection.stale():
                return connection
            await self._close(connection)
        return None

    async def _connect(self, endpoint: Endpoint) -> PooledConnection:
        if self._closed:
            raise NotSent("this client is closed")
        connection = await self._new_connection(endpoint)
        if self._closed:
            await self._close(connection)
            raise NotSent("this client is closed")
        return connection

    async def _new_connection(self, endpoint: Endpoint) -> PooledConnection:
        """Open a connection and track it for `aclose`."""
        connection = H11Connection(await self._dial(endpoint), endpoint)
        self._open.add(connection)
        return connection

    async def _open_stream(
        self, endpoint: Endpoint, path: str, body: bytes, token: str | None, deadline: float
    ) -> PooledConnection:
        connection: PooledConnection | None = None
        with trio.CancelScope(deadline=deadline):
            connection = await self._connect(endpoint)
            try:
                await connection.open(path, body, token)
            except BaseException as error:
                self._dialer.reload_after(error)
                await self._close(connection)  # noqa: ASYNC102 (it closes forcefully)
                raise
            return connection
        raise _timeout_error(connection)

    async def _close(self, connection: PooledConnection) -> None:
        self._open.discard(connection)
        await trio.aclose_forcefully(connection)


def _timeout_error(connection: PooledConnection | None) -> NotSent | SentUnanswered:
    if connection is None or not connection.sent:
        return NotSent("timed out waiting for a connection")
    return SentUnanswered("timed out waiting for a response")
