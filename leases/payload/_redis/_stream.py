"""Adapter that runs a coredis connection on a Trio stream.

`BaseConnection._connect`, the hook that coredis documents for subclasses, is the only private coredis name in use.
"""

from collections.abc import Sequence
from math import inf
from typing import Any

import anyio
import trio
from anyio.abc import ByteStream
from coredis.commands import CommandRequest
from coredis.connection import BaseConnection, TCPLocation

lazy from leases._net._endpoint import Endpoint
lazy from leases.payload._store import Parts

type Argument = bytes | int | Parts
"""A command argument. A tuple of buffers is concatenated when it is sent."""

type Command = tuple[Argument, ...]
"""A command name (bytes) and its arguments."""

_BATCH_SIZE = 4 * 1024**2
_RECEIVE_SIZE = 1024**2

# coredis makes several short-lived copies of each value. By default glibc returns that memory to the kernel after every
# call, and the page faults cost more than the copying. Freeing one large block raises its dynamic thresholds (see
# M_MMAP_THRESHOLD in mallopt(3)), so it reuses the memory. The block's pages are never touched.
bytes(8 * 1024**2)


class RedisConnection(BaseConnection):
    """A coredis connection on an open stream. coredis logs in, serializes commands and parses replies."""

    def __init__(self, wire: AnyioStream, endpoint: Endpoint, user: str | None, password: str | None, db: int) -> None:
        super().__init__(TCPLocation(endpoint.host, endpoint.port), username=user, password=password, db=db)
        self.wire = wire
        self.endpoint = endpoint

    async def _connect(self) -> ByteStream:
        return self.wire

    def describe(self) -> str:
        return f"<connection to {self.endpoint}>"

    async def execute(self, commands: Sequence[Command]) -> list[Any]:
        """Send commands in order and return all replies. A failed command's reply is its exception.

        coredis copies what it sends, so a large pipeline is sent in batches to bound the extra memory.
        """
        if len(commands) == 1:
            name, arguments = _split(commands[0])
            return [await self.create_request(name, *arguments, raise_exceptions=False)]
        replies: list[Any] = []
        batch: list[CommandRequest[Any]] = []
        size = 0
        for command in commands:
            if size >= _BATCH_SIZE:
                replies += await self.create_request_batch(batch)
                batch, size = [], 0
            name, arguments = _split(command)
            batch.append(CommandRequest(name, *arguments, execution_parameters={}))  # pyright: ignore[reportUnknownArgumentType]
            size += sum([len(argument) for argument in arguments if isinstance(argument, bytes)])
        return replies + await self.create_request_batch(batch)


def _split(command: Command) -> tuple[bytes, list[bytes | int]]:
    """Return the command's name and arguments in the types that coredis accepts."""
    name = command[0]
    assert isinstance(name, bytes)
    return name, [b"".join(argument) if isinstance(argument, tuple) else argument for argument in command[1:]]


class AnyioStream(ByteStream):
    """A Trio stream with AnyIO's interface. Until `logged_in` is called, reads fail at `deadline`.

    coredis logs a cancelled login as an internal error. The login therefore runs in the shielded scope `login`, and
    `abort` ends it by failing the read.
    """

    def __init__(self, stream: trio.abc.Stream, deadline: float) -> None:
        self._stream = stream
        self._waiting = trio.CancelScope()
        self.login = trio.CancelScope(shield=True)
        self.deadline = deadline
        self.silent = True
        self.failure: BaseException | None = None

    async def receive(self, max_bytes: int = _RECEIVE_SIZE) -> bytes:
        if self.deadline == inf:
            return await self._receive(max_bytes)
        with trio.CancelScope(deadline=self.deadline) as self._waiting:
            return await self._receive(max_bytes)
        raise anyio.BrokenResourceError("the login timed out")

    async def _receive(self, max_bytes: int) -> bytes:
        try:
            data = await self._stream.receive_some(max_bytes)
        except trio.BrokenResourceError as error:
            self.failure = error.__cause__
            raise anyio.BrokenResourceError from error
        except trio.ClosedResourceError as error:
            raise anyio.ClosedResourceError from error
        if not data:
            raise anyio.EndOfStream
        self.silent = False
        return bytes(data)

    def logged_in(self) -> None:
        """Remove the login deadline, also from the read that is already waiting."""
        self.deadline = self._waiting.deadline = inf
        self.login.shield = False

    def abort(self) -> None:
        """Fail the login immediately."""
        self.deadline = -inf
        self._waiting.cancel()

    async def send(self, item: bytes) -> None:
        try:
            await self._stream.send_all(item)
        except trio.BrokenResourceError as error:
            raise anyio.BrokenResourceError from error
        except trio.ClosedResourceError as error:
            raise anyio.ClosedResourceError from error

    async def send_eof(self) -> None:
        raise NotImplementedError("Redis connections are never half-closed")

    async def aclose(self) -> None:
        await trio.aclose_forcefully(self._stream)
