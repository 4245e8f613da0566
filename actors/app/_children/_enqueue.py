"""Let a child process enqueue through its worker, whose memory holds an `embedded:` store."""

from __future__ import annotations

import pickle
import socket
import threading
from contextlib import suppress
from typing import TYPE_CHECKING, Final, final

import trio

from actors._errors import ActorError
from actors.app._client._sender import store_jobs

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors.app._app import App
    from actors.app._queues import JobRequest

_LENGTH_BYTES: Final = 8


def _frame(value: object) -> bytes:
    data = pickle.dumps(value)
    return len(data).to_bytes(_LENGTH_BYTES) + data


@final
class WorkerQueues:
    """The child's end of the socket."""

    def __init__(self, fd: int) -> None:
        self._socket = socket.socket(fileno=fd)
        self._socket.settimeout(None)
        self._replies = self._socket.makefile("rb")
        self._lock = threading.Lock()

    def __call__(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        """Store jobs as `store_jobs` does, and block."""
        with self._lock:
            try:
                self._socket.sendall(_frame((requests, is_batch)))
                reply: list[str] | ActorError = pickle.loads(
                    self._replies.read(int.from_bytes(self._replies.read(_LENGTH_BYTES)))
                )
            except BaseException:
                self._socket.shutdown(socket.SHUT_RDWR)  # The next call would get this one's reply.
                raise
        if isinstance(reply, ActorError):
            raise reply
        return reply


async def serve_enqueues(app: App, connection: socket.socket) -> None:
    """In the worker, answer a `WorkerQueues` until its process ends."""
    with trio.socket.from_stdlib_socket(connection) as own, suppress(trio.BrokenResourceError, EOFError):
        stream = trio.SocketStream(own)
        while True:
            requests, is_batch = pickle.loads(await _read(stream, int.from_bytes(await _read(stream, _LENGTH_BYTES))))
            reply: list[str] | ActorError
            try:
                reply = await store_jobs(app, requests, is_batch=is_batch)
            except ActorError as error:
                reply = error
            await stream.send_all(_frame(reply))


async def _read(stream: trio.SocketStream, size: int) -> bytearray:
    data = bytearray()
    while len(data) < size:
        if not (part := await stream.receive_some(min(size - len(data), 1 << 20))):
            raise EOFError
        data += part
    return data
