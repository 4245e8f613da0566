"""A transport that calls etcd3-py in worker threads."""

import os
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast

import attrs
import trio

from lifecycle._util._thread_limit import on_thread_limit

from .._errors import Etcd3PyMissing, NotSent
from ._gateway import Gateway
from ._http import PooledConnection
from ._protocol import HttpStatusError, SentUnanswered
lazy from .._net._endpoint import Endpoint
lazy from ._etcd3py_session import Etcd3PySession


class Etcd3Py(Gateway):
    """A `Transport` that makes each request through etcd3-py in a thread, using `Gateway`'s connection pool.

    A timeout or cancellation shuts down the connection, which frees the thread, so a hung server cannot exhaust the
    threads. Only the import of etcd3-py cannot be interrupted.

    It takes the arguments of `Gateway`, except `dial`. A connection uses at most one thread, so the limits on
    connections and streams also bound the threads.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._session: type[Etcd3PySession] | None = None
        self._importing: trio.CapacityLimiter = trio.CapacityLimiter(1)

    async def load(self) -> None:
        """Import etcd3-py now instead of during the first call. Raises `Etcd3PyMissing`."""
        try:
            await self._session_class()
        except NotSent as error:
            if error.error is not None:  # Otherwise no thread could be started, and the first call tries again.
                raise Etcd3PyMissing from error.__cause__

    async def aclose(self) -> None:
        await super().aclose()
        async with self._importing:
            pass

    async def _new_connection(self, endpoint: Endpoint) -> PooledConnection:
        session = await self._session_class()
        with trio.move_on_after(self._dialer.limit):
            stream = cast("trio.SocketStream", await self._dialer(attrs.evolve(endpoint, tls=False)))
            connection = _ThreadedConnection(stream, session(await _blocking_socket(stream), endpoint))
            self._open.add(connection)
            try:
                if endpoint.tls:
                    await self._secure(connection, endpoint)
            except BaseException:
                await self._close(connection)  # noqa: ASYNC102 (it closes forcefully)
                raise
            return connection
        raise NotSent(f"connection timed out after {self._dialer.limit:g} s")

    async def _secure(self, connection: _ThreadedConnection, endpoint: Endpoint) -> None:
        context = await self._dialer.context(endpoint)
        try:
            await connection.secure(context)
        except OSError as error:
            raise self._dialer.refusal(endpoint, error) from error

    async def _session_class(self) -> type[Etcd3PySession]:
        """Return the session class. The import takes up to a second, so it runs in a thread."""
        if self._session is None:
            try:
                with on_thread_limit(NotSent):
                    self._session = await trio.to_thread.run_sync(
                        _import, abandon_on_cancel=True, limiter=self._importing
                    )
            except ImportError as error:
                missing = Etcd3PyMissing()
                raise NotSent(str(missing), missing) from error
        return self._session


class _ThreadedConnection(PooledConnection):
    """A connection whose I/O runs in a worker thread.

    Trio keeps a duplicate file descriptor and shuts it down to interrupt the thread.
    """

    def __init__(self, stream: trio.SocketStream, session: Etcd3PySession) -> None:
        self._stream: trio.SocketStream = stream
        self._session: Etcd3PySession = session
        self._thread: trio.CapacityLimiter = trio.CapacityLimiter(1)
        self.reusable: bool = True
        self.sent: bool = False

    async def secure(self, context: ssl.SSLContext) -> None:
        """Perform the TLS handshake. Raises `OSError`, including `ssl.SSLError`."""
        await self._in_thread(self._session.secure, context)

    async def call(self, path: str, body: bytes, token: str | None) -> bytes:
        return await self._request(self._session.call, path, body, token)

    async def open(self, path: str, body: bytes, token: str | None) -> None:
        await self._request(self._session.open, path, body, token)

    async def receive(self) -> bytes:
        # If cancelled, the thread keeps reading and the next call gets its result.
        await self._in_thread(self._session.read)
        return self._session.take()

    def stale(self) -> bool:
        return self._stream.socket.fileno() < 0 or self._stream.socket.is_readable()

    async def aclose(self) -> None:
        """Shut down the connection and wait for its thread to finish."""
        self.reusable = False
        with suppress(OSError):
            self._stream.socket.shutdown(socket.SHUT_RDWR)
        with trio.CancelScope(shield=True):
            async with self._thread:
                self.sent = self._session.sent
                self._session.close()
        await trio.aclose_forcefully(self._stream)

    async def _request(
        self, ask: Callable[[str, bytes, str | None], tuple[int, bytes]], path: str, body: bytes, token: str | None
    ) -> bytes:
        self.reusable = False
        self._session.begin()
        status, answer = await self._in_thread(ask, path, body, token)
        self.reusable = self._session.reusable
        if not 200 <= status < 300:
            raise HttpStatusError(status, answer)
        return answer

    async def _in_thread[*Ts, T](self, function: Callable[[*Ts], T], *arguments: *Ts) -> T:
        with on_thread_limit(SentUnanswered if function == self._session.read else NotSent):
            return await trio.to_thread.run_sync(function, *arguments, abandon_on_cancel=True, limiter=self._thread)


async def _blocking_socket(stream: trio.SocketStream) -> socket.socket:
    """Return a blocking duplicate of the stream's socket."""
    ours = stream.socket
    try:
        theirs = socket.fromfd(ours.fileno(), ours.family, ours.type)
    except OSError as error:
        await trio.aclose_forcefully(stream)
        raise NotSent(f"cannot connect: {os.strerror(error.errno or 0)}") from error
    theirs.setblocking(True)
    return theirs


def _import() -> type[Etcd3PySession]:
    from ._etcd3py_session import Etcd3PySession  # noqa: PLC0415 (etcd3-py may be missing)

    return Etcd3PySession
