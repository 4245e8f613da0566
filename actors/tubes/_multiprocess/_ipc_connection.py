"""Ordered, length-prefixed frames over a Unix socket between the frontend and owner processes of a server.

Frames are encoded in MessagePack. Numbers take the place of sessions.
"""

import socket
from collections.abc import Callable
from typing import Final, final

import msgspec
import trio
from trio.lowlevel import Abort, notify_closing, reschedule, wait_readable, wait_task_rescheduled, wait_writable

from actors.tubes._owner._messages import Offered, OwnerReply, OwnerRequest, Served
from lifecycle._util._struct import Struct

READ_SIZE: Final = 1 << 16
SIZE: Final = 4
"""Bytes in the length prefix."""


class RequestFrame(Struct, array_like=True):
    """A `Batch` from a frontend."""

    requests: list[tuple[int, int, OwnerRequest]]
    """Each with its session number and generation."""
    closed_sessions: list[int]


pack: Final = msgspec.msgpack.Encoder().encode
unpack_requests: Final = msgspec.msgpack.Decoder(RequestFrame).decode
unpack_response: Final = msgspec.msgpack.Decoder(tuple[int, OwnerReply | Served | Offered]).decode
"""Decodes a frame from an owner: a session number, and a reply or event."""


@final
class IpcConnection:
    """One end of an IPC connection. Start `run` in a task, and call `post` from any task.

    Frames posted before the writer next runs are sent in one write. The buffer needs no limit of its own, because each
    session waits for a reply before its next request.
    """

    __slots__ = ("_connection", "_is_reading", "_last", "_out", "_rest", "_writer", "left", "posted")

    def __init__(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        self._connection = connection
        self._out: list[bytes] = []
        self._rest = memoryview(b"")
        """The unsent remainder of the current write."""
        self._last = 0
        """The sequence number of the last frame in the current write."""
        self._writer: trio.lowlevel.Task | None = None
        """The writer task, while it waits for frames."""
        self._is_reading = False
        self.posted: int = 0
        self.left: int = 0
        """Frames up to this sequence number may have reached the peer. Later ones are safe to resend."""

    def post(self, *parts: bytes) -> int:
        """Queue a frame and return its sequence number. After a disconnect, the frame is never sent."""
        self._queue(parts)
        if not self._is_reading:
            self._wake()
        return self.posted

    def post_now(self, frame: bytes) -> None:
        """Like `post`, but write immediately if possible. For a frame that is already a batch."""
        self._queue((frame,))
        if self._writer is not None and not self._send():
            self._wake()

    def _queue(self, parts: tuple[bytes, ...]) -> None:
        self._out.append(sum(map(len, parts)).to_bytes(SIZE, "little"))
        self._out += parts
        self.posted += 1

    def hang_up(self) -> None:
        """Shut down the connection in both directions."""
        self._connection.shutdown(socket.SHUT_RDWR)

    async def run(self, take: Callable[[bytes], None]) -> None:
        """Call `take` with each incoming frame until the peer disconnects. An error in `take` closes the connection."""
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
            except BlockingIOError, InterruptedError:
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

    @trio.lowlevel.enable_ki_protection
    async def _write(self) -> None:
        while True:
            if not self._out and not self._rest:
                self._writer = trio.lowlevel.current_task()
                await wait_task_rescheduled(self._stop_waiting)
            elif not self._send():
                await wait_writable(self._connection)

    def _send(self) -> bool:
        """Write without blocking, and return False if data remains. The reader detects a broken connection."""
        if not self._rest:
            self._rest, self._last = memoryview(b"".join(self._out)), self.posted
            self._out.clear()
        try:
            sent = self._connection.send(self._rest)
        except BlockingIOError, InterruptedError:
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
