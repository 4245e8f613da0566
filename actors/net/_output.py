"""The bytes that a connection has written, and that its client has yet to receive.

Design: A write only appends to a buffer, and another task sends all that has accumulated. A backlog of broadcasts then
costs one system call for each client, instead of one for each message.

Rejected: A write that never waits. It would have to disconnect a healthy client that asks for a large answer.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio

if TYPE_CHECKING:
    from actors._mailbox._queue import MessageQueue

    from ._timeouts import Timeouts

MAX_UNSENT: Final = 65536
"""The bytes of one send, and the number of unsent bytes at which a write waits."""

MAX_BATCH_TURNS: Final = 8
"""How many of the actor's turns a send may wait for the rest of a backlog."""


@final
class Output:
    """A buffer between any number of writers and the one task that sends."""

    def __init__(self) -> None:
        self._unsent = bytearray()
        self._writers = trio.lowlevel.ParkingLot()
        self._sender = trio.lowlevel.ParkingLot()
        self.is_closed: bool = False
        """Whether nothing more may be appended."""

    @property
    def is_empty(self) -> bool:
        """Whether the stream has taken everything."""
        return not self._unsent

    @property
    def is_full(self) -> bool:
        """Whether a writer has to wait."""
        return len(self._unsent) >= MAX_UNSENT

    async def wait_for_progress(self) -> None:
        """Wait until the stream has taken another chunk, or the buffer is discarded."""
        await self._writers.park()

    def append(self, data: bytes | bytearray | memoryview) -> None:
        """Queue `data`, whatever its size."""
        if not self._unsent:
            self._sender.unpark_all()
        self._unsent += data

    def close(self) -> None:
        """Make `send_to` return when the buffer is empty."""
        self.is_closed = True
        self._sender.unpark_all()

    def discard(self) -> None:
        """Close and empty the buffer, which releases the writers."""
        self.close()
        self._unsent.clear()
        self._writers.unpark_all()

    async def send_to(self, stream: trio.abc.SendStream, timeouts: Timeouts, mailbox: MessageQueue) -> None:
        """Send until the buffer is closed and empty. `mailbox` is the writer's. Raises what the stream raises."""
        while self._unsent or not self.is_closed:
            if not self._unsent:
                await self._sender.park()
                continue
            # The actor handles only a few messages in each turn, and a turn costs much less than a send.
            for _ in range(MAX_BATCH_TURNS):
                if not mailbox.data or self.is_full:
                    break
                await trio.lowlevel.checkpoint()
            chunk = self._unsent[:MAX_UNSENT]
            timeouts.begin_send()
            await stream.send_all(chunk)
            timeouts.end_send()
            del self._unsent[: len(chunk)]
            del chunk  # An idle client must not keep it.
            if self._writers:
                self._writers.unpark_all()
