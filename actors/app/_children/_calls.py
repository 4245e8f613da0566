"""Let a child process reach an `embedded:` store, which is in the memory of its worker."""

from __future__ import annotations

import pickle
import socket
import threading
from contextlib import suppress
from operator import methodcaller
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast, final

import trio

from actors.app._client._base import Client, Command

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from actors.app._queues import JobRequest
    from actors.app._registry._definition import Registry
    from leases._jobs._control import JobControl
    from leases._jobs._values import NewJob

T = TypeVar("T")

_LENGTH_BYTES: Final = 8


def _frame(value: object) -> bytes:
    data = pickle.dumps(value)
    return len(data).to_bytes(_LENGTH_BYTES) + data


@final
class WorkerClient(Client):
    """The child's end of the socket. It passes each call to the client of the worker."""

    def __init__(self, registry: Registry, url: str, fd: int) -> None:
        super().__init__(registry, url)
        self._socket = socket.socket(fileno=fd)
        self._socket.settimeout(None)
        self._replies = self._socket.makefile("rb")
        self._lock = threading.Lock()

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        return cast("list[str]", self._ask(methodcaller("enqueue", requests, is_batch)))

    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        return cast("bool", self._ask(methodcaller("insert_request", row, seconds)))

    async def run(self, feature: str, command: Command[T]) -> T:
        control = _Control(lambda call: self._ask(methodcaller("run", feature, call)))
        return await command(cast("JobControl", control))

    def _ask(self, call: Callable[[Client], Any]) -> object:
        with self._lock:
            try:
                self._socket.sendall(_frame(call))
                reply = pickle.loads(self._replies.read(int.from_bytes(self._replies.read(_LENGTH_BYTES))))
            except BaseException:
                self._socket.shutdown(socket.SHUT_RDWR)  # The next call would get this one's reply.
                raise
        if isinstance(reply, Exception):
            raise reply
        return reply


@final
class _Control:
    """A `JobControl` that sends each call by itself, because a command and its result can hold any object."""

    def __init__(self, ask: Callable[[Command[Any]], object]) -> None:
        self._ask = ask

    def __getattr__(self, name: str) -> Callable[..., Awaitable[object]]:
        async def call(*args: object, **kwargs: object) -> object:
            return self._ask(methodcaller(name, *args, **kwargs))

        return call


async def serve_calls(client: Client, connection: socket.socket) -> None:
    """In the worker, answer a `WorkerClient` until its process ends."""
    with trio.socket.from_stdlib_socket(connection) as own, suppress(trio.BrokenResourceError, EOFError):
        stream = trio.SocketStream(own)
        while True:
            call = pickle.loads(await _read(stream, int.from_bytes(await _read(stream, _LENGTH_BYTES))))
            try:
                reply = await call(client)
            except Exception as error:
                reply = error
            await stream.send_all(_frame(reply))


async def _read(stream: trio.SocketStream, size: int) -> bytearray:
    data = bytearray()
    while len(data) < size:
        if not (part := await stream.receive_some(min(size - len(data), 1 << 20))):
            raise EOFError
        data += part
    return data
