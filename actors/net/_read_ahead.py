"""Find out whether a client has ended its input, while one of its requests is pending.

Design: The end of the input comes after any pipelined requests, so those have to be read and kept. That takes a task,
which an ordinary request must not pay for. So this begins only when a request has been pending for `idle_timeout`.
"""

from typing import Final, final

import trio

from ._streams import STREAM_ERRORS, enable_keepalive, may_have_hung_up
lazy from ._timeouts import Timeouts

MAX_READ_AHEAD: Final = 65536
"""The number of kept bytes at which reading stops."""


@final
class ReadAhead:
    """Reads `stream` in a task of `nursery` while the actor has a request. Afterward, use `receive_some` instead."""

    def __init__(self, stream: trio.abc.Stream, nursery: trio.Nursery, timeouts: Timeouts) -> None:
        self._stream = stream
        self._nursery = nursery
        self._timeouts = timeouts
        self._data = bytearray()
        self._is_at_end = False
        self._is_reading = False
        self._reader = trio.lowlevel.ParkingLot()
        enable_keepalive(stream)  # A host that has lost its power or its network sends neither an EOF nor a reset.

    @property
    def kept_bytes(self) -> int:
        """The size of what was read, and not yet returned."""
        return len(self._data)

    def has_input_ended(self) -> bool:
        """Return whether the input has ended. If that is not known yet, start reading."""
        if self._is_at_end:
            return True
        if len(self._data) >= MAX_READ_AHEAD:
            return may_have_hung_up(self._stream)
        if not self._is_reading:
            self._is_reading = True
            self._nursery.start_soon(self._read)
        return False

    async def receive_some(self) -> bytes | bytearray:
        """Return the kept bytes first, and then those of the stream. Raises what the stream raises."""
        while self._is_reading and not self._data:
            await self._reader.park()
        if self._data:
            data, self._data = self._data, bytearray()
            return data
        return await self._stream.receive_some()  # This repeats an EOF or an error.

    async def _read(self) -> None:
        while self._timeouts.is_awaiting_actor and not self._is_at_end and len(self._data) < MAX_READ_AHEAD:
            try:
                data = await self._stream.receive_some()
            except STREAM_ERRORS:
                data = b""
            self._data += data
            self._is_at_end = not data
            self._reader.unpark_all()
        self._is_reading = False
        self._reader.unpark_all()
        if self._is_at_end:
            self._timeouts.check_soon()
