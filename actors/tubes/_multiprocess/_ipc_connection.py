"""The line between two processes of a server: a socket of this machine that carries letters both ways, in order."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Final, final

import trio
from trio.lowlevel import Abort, notify_closing, reschedule, wait_readable, wait_task_rescheduled, wait_writable

if TYPE_CHECKING:
    from collections.abc import Callable

READ_SIZE: Final = 1 << 16
SIZE: Final = 4
"""Bytes before each letter, which say how long it is."""


@final
class IpcConnection:
    """One end of it. `run` it in a task; post from any other.

    Letters that are posted in one go, by whatever tasks, leave in one write. It bounds nothing: who posts a question
    waits for its answer.
    """

    __slots__ = ("_connection", "_is_reading", "_last", "_out", "_rest", "_writer", "left", "posted")

    def __init__(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        self._connection = connection
        self._out: list[bytes] = []
        self._rest = memoryview(b"")
        """What the system has not taken yet of the last write."""
        self._last = 0
        """The last letter in it."""
        self._writer: trio.lowlevel.Task | None = None
        """Whom to wake when there is something to write."""
        self._is_reading = False
        self.posted: int = 0
        self.left: int = 0
        """Letters up to this number may be known on the other side."""

    def __repr__(self) -> str:
        return f"<IpcConnection, {self.posted} posted, {self.left} left>"

    def post(self, *parts: bytes) -> int:
        """Send a letter, and give its number. Sync. It goes nowhere when the line has ended."""
        self._out.append(sum(map(len, parts)).to_bytes(SIZE, "little"))
        self._out += parts
        self.posted += 1
        if not self._is_reading:
            self._wake()
        return self.posted

    def hang_up(self) -> None:
        """Let the line end, here and there. Sync."""
        self._connection.shutdown(socket.SHUT_RDWR)

    async def run(self, take: Callable[[bytes], None]) -> None:
        """Give every letter that comes to `take`, until the other side has ended. What `take` raises ends the line."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._write)
                await self._read(take)
                nursery.cancel_scope.cancel()
        finally:
            notify_closing(self._connection)
            self._connection.close()

    async def _read(self, take: Callable[[bytes], None]) -> None:
        connection, begun, missing = self._connection, bytearray(), 0
        while True:
            await wait_readable(connection)
            try:
                data = connection.recv(READ_SIZE)
            except (BlockingIOError, InterruptedError):
                continue
            except OSError:
                return
            if not data:
                return
            if begun:
                begun += data
                if len(begun) < missing:
                    continue
                data = bytes(begun)
                begun.clear()
            at, end = 0, len(data)
            self._is_reading = True
            while (start := at + SIZE) <= end:
                stop = start + int.from_bytes(data[at:start], "little")
                if stop > end:
                    missing = stop - at
                    break
                take(data[start:stop])
                at = stop
            else:
                missing = SIZE
            self._is_reading = False
            if at < end:
                begun += data[at:]
            if self._out and self._writer is not None and not self._send():
                self._wake()

    async def _write(self) -> None:
        while True:
            if not self._out and not self._rest:
                self._writer = trio.lowlevel.current_task()
                await wait_task_rescheduled(self._stop_waiting)
            elif not self._send():
                await wait_writable(self._connection)

    def _send(self) -> bool:
        """Write as much as goes at once. False if something is left. The reader finds out when the line is broken."""
        if not self._rest:
            self._rest, self._last = memoryview(b"".join(self._out)), self.posted
            self._out.clear()
        try:
            sent = self._connection.send(self._rest)
        except (BlockingIOError, InterruptedError):
            return False
        except OSError:
            self._rest = memoryview(b"")
            return True
        self.left = self._last
        self._rest = self._rest[sent:]
        return not self._rest

    def _wake(self) -> None:
        writer, self._writer = self._writer, None
        if writer is not None:
            reschedule(writer)

    def _stop_waiting(self, _: object) -> Abort:
        self._writer = None
        return Abort.SUCCEEDED
