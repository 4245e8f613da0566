"""Let a child process reach an `embedded:` store, which is in the memory of its worker."""

import pickle
import socket
import threading
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, cast, final

import trio

from actors._jobs.client._on_demand import OnDemand
from actors._jobs.table._blocking import signals_blocked
lazy from actors._jobs.client._base import Command
lazy from actors._jobs.client._route import RunningApp
lazy from actors._jobs.registry._definition import Registry
lazy from actors._jobs.table._values import Inserted, NewJob
lazy from actors.entities._for_app import KeyRange, Row

_LENGTH_BYTES: Final = 8


def _frame(value: object) -> bytes:
    data = pickle.dumps(value)
    return len(data).to_bytes(_LENGTH_BYTES) + data


@final
class WorkerClient(OnDemand):
    """Passes single calls of the job table to the worker. It waits for room itself, so each call is short."""

    def __init__(self, registry: Registry, url: str, fd: int) -> None:
        super().__init__(registry, url)
        self._table: Any = _RemoteTable(fd)

    async def _insert(self, feature: str, rows: Sequence[NewJob], is_batch: bool, deadline: float) -> Inserted:
        return cast("Inserted", await self._table.insert_all(rows))

    async def scan_states(self, keys: KeyRange) -> list[Row]:
        return cast("list[Row]", await self._table.scan_states(keys))

    async def run[T](self, feature: str, command: Command[T]) -> T:
        return await command(self._table)


@final
class _RemoteTable:
    """The child's end of the socket. It has the methods of `JobControl`, `insert_all` and `scan_states`."""

    def __init__(self, fd: int) -> None:
        self._socket = socket.socket(fileno=fd)
        self._socket.settimeout(None)
        self._replies = self._socket.makefile("rb")
        self._lock = threading.Lock()

    def __getattr__(self, name: str) -> Callable[..., Awaitable[object]]:
        return partial(self._ask, name)

    async def _ask(self, name: str, *args: object, **kwargs: object) -> object:
        with signals_blocked(), self._lock:
            try:
                self._socket.sendall(_frame((name, args, kwargs)))
                reply = pickle.loads(self._replies.read(int.from_bytes(self._replies.read(_LENGTH_BYTES))))
            except BaseException:
                self._socket.shutdown(socket.SHUT_RDWR)  # The next call would get this one's reply.
                raise
        if isinstance(reply, Exception):
            raise reply
        return reply


async def serve_calls(app: RunningApp, connection: socket.socket) -> None:
    """In the worker, answer a `WorkerClient` until its process ends."""
    with trio.socket.from_stdlib_socket(connection) as own, suppress(trio.BrokenResourceError, EOFError):
        stream = trio.SocketStream(own)
        while (jobs := app.jobs) is not None:
            size = int.from_bytes(await _read(stream, _LENGTH_BYTES))
            name, args, kwargs = pickle.loads(await _read(stream, size))
            target = {"insert_all": jobs, "scan_states": app}.get(name, jobs.control)
            try:
                reply = await getattr(target, name)(*args, **kwargs)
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
