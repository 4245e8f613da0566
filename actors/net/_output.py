"""The bytes that a connection has written, and that its client has yet to receive.

Design: A write only appends to a buffer, and another task sends all that has accumulated. A backlog of broadcasts then
costs one system call for each client, instead of one for each message. For plain sockets, that task is the server's one
`Flusher`, because waking a task costs as much as the send. The client's own task takes over if the socket is full.

Rejected:

- A write that never waits. It would have to disconnect a healthy client that asks for a large answer.
- Sending inside `write`. A handler that writes a header and a body would send two packets.
"""

from typing import Final, final

import trio

from lifecycle._util._direct_socket import DirectSocket
lazy from actors._model.mailbox._queue import MessageQueue

lazy from ._timeouts import Timeouts

MAX_UNSENT: Final = 65536
"""The bytes of one send, and the number of unsent bytes at which a write waits."""

MAX_BATCH_TURNS: Final = 8
"""How many of the actor's turns a send may wait for the rest of a backlog."""


@final
class Output:
    """A buffer between any number of writers and `stream`. `mailbox` is that of the writing actor."""

    def __init__(self, stream: trio.abc.Stream, timeouts: Timeouts, mailbox: MessageQueue, flusher: Flusher) -> None:
        self._stream = stream
        self._socket = DirectSocket.of(stream)
        self._timeouts = timeouts
        self._mailbox = mailbox
        self._flusher = flusher
        self._unsent = bytearray()
        self._waited_turns = 0
        self._writers = trio.lowlevel.ParkingLot()
        self._sender = trio.lowlevel.ParkingLot()
        self.is_closed: bool = False
        """Whether nothing more may be appended."""
        if self._socket is not None:
            flusher.start()

    @property
    def is_empty(self) -> bool:
        """Whether the stream has taken everything."""
        return not self._unsent

    @property
    def is_full(self) -> bool:
        """Whether a writer has to wait."""
        return len(self._unsent) >= MAX_UNSENT

    async def wait_for_progress(self) -> None:
        """Wait until the stream has taken another chunk, or the buffer is closed."""
        await self._writers.park()

    def append(self, data: bytes | bytearray | memoryview, even_if_full: bool = False) -> bool:
        """Queue `data`, whatever its size. Return False instead if the buffer is full or closed."""
        size = len(self._unsent)
        if self.is_closed or (size >= MAX_UNSENT and not even_if_full):
            return False
        self._unsent += data
        if not size:
            if self._socket is None:
                self._sender.unpark_all()
            elif data:
                self._flusher.add(self)
        return True

    def close(self) -> None:
        """Release the writers, and make `send_all` return when the buffer is empty."""
        self.is_closed = True
        self._sender.unpark_all()
        self._writers.unpark_all()

    def discard(self) -> None:
        """Close and empty the buffer."""
        self.close()
        self._unsent.clear()

    async def send_all(self) -> None:
        """Send until the buffer is closed and empty. Raises what the stream raises."""
        while self._unsent or not self.is_closed:
            if not self._unsent:
                await self._sender.park()
            elif self._waits_for_backlog():
                await trio.lowlevel.checkpoint()
            else:
                size = min(len(self._unsent), MAX_UNSENT)
                self._timeouts.begin_send()
                await self._stream.send_all(self._unsent[:size])
                self._remove_sent(size)

    def flush(self) -> None:
        """Send what the socket takes at once, and leave the rest, or an error, to `send_all`."""
        is_sender_idle = bool(self._sender)
        if self._socket is None or not is_sender_idle:
            return
        if self._waits_for_backlog():
            self._flusher.add(self)
            return
        self._remove_sent(self._socket.send_nowait(self._unsent))
        if self._unsent:
            self._sender.unpark_all()

    def _waits_for_backlog(self) -> bool:
        """The actor handles only a few messages in each turn, and a turn costs much less than a send."""
        if self._mailbox.data and self._waited_turns < MAX_BATCH_TURNS and not self.is_full:
            self._waited_turns += 1
            return True
        self._waited_turns = 0
        return False

    def _remove_sent(self, size: int) -> None:
        self._timeouts.end_send()
        del self._unsent[:size]
        if self._writers:
            self._writers.unpark_all()


@final
class Flusher:
    """Flushes the outputs of one server, in a task of `nursery`. A server without plain sockets never starts it."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self._due: list[Output] = []
        self._idle = trio.lowlevel.ParkingLot()
        self._is_started = False

    def start(self) -> None:
        """Start the task, unless it is running."""
        if not self._is_started:
            self._is_started = True
            self._nursery.start_soon(self._run, name="flush")

    def add(self, output: Output) -> None:
        """Flush `output` by the next pass of the scheduler."""
        if not self._due:
            self._idle.unpark_all()
        self._due.append(output)

    async def _run(self) -> None:
        while True:
            if self._due:
                await trio.lowlevel.checkpoint()
            else:
                await self._idle.park()
            self._flush_due()

    def _flush_due(self) -> None:
        due, self._due = self._due, []
        for output in due:
            output.flush()
