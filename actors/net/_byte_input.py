"""The input of a `Connection`: a stream of bytes, which its `take_frame` divides."""

from collections.abc import Callable
from math import inf
from typing import Any, final

import trio

from lifecycle import ContractViolation
from lifecycle._util._direct_socket import DEFAULT_RECEIVE_BYTES, DirectSocket
lazy from actors._model.core._cell import Cell

from ._input import ClientInput, Input
from ._read_ahead import ReadAhead
lazy from ._connection import Connection
lazy from ._limits import Limits
lazy from ._timeouts import Timeouts


@final
class ByteInput(Input):
    """Reads `stream` only between requests, unless `has_ended` has been called."""

    def __init__(
        self, stream: trio.abc.Stream, actor: Cell, limits: Limits, timeouts: Timeouts, on_too_long: Callable[[], None]
    ) -> None:
        super().__init__(actor, limits, timeouts)
        self._stream = stream
        self._source: DirectSocket | ReadAhead | trio.abc.Stream = DirectSocket.of(stream) or stream
        self._on_too_long = on_too_long
        self._buffer = bytearray()
        self._may_hold_frame = False
        self._surplus: bytes | memoryview = b""
        """The rest of a large read. A memory stream returns any amount, which `take_frame` may take as one frame."""

    @property
    def unhandled_bytes(self) -> int:
        buffered = len(self._buffer) if self._may_hold_frame or self._limits.one_way else 0
        read_ahead = self._source.kept_bytes if isinstance(self._source, ReadAhead) else 0
        return self._discarded + buffered + len(self._surplus) + read_ahead

    async def _pass_frames(self) -> bool:
        ref, stopping, buffer, timeouts = self._actor.ref, self._actor.system.stopping, self._buffer, self._timeouts
        max_read = max(DEFAULT_RECEIVE_BYTES, self._limits.max_frame)
        self.waiting_since = self._now()
        while data := self._surplus or await self._source.receive_some():
            buffer += data[:max_read]
            self._surplus = memoryview(data)[max_read:] if len(data) > max_read else b""
            del data  # An idle client must not keep a block of 64 KiB.
            self.waiting_since, self._may_hold_frame = inf, True
            timeouts.begin_awaiting_actor()
            while size := len(buffer):
                if stopping.is_set() and not self._may_pass_in_shutdown():
                    return False
                await ref.ask(request := ClientInput())
                if request.frame is not None:
                    request.frame = None  # Nor must it keep its last frame.
                    timeouts.record_frame()
                elif len(buffer) == size:  # Otherwise the actor has skipped some bytes, and a frame may follow them.
                    break
            timeouts.is_awaiting_actor = False
            self.waiting_since, self._may_hold_frame = self._now(), False
        return True

    def take_frame(self, connection: Connection[Any]) -> bytes | None:
        """Call `connection.take_frame`, and stop the actor instead of returning a frame that is too long."""
        buffer = self._buffer
        available = len(buffer)
        try:
            frame = connection.take_frame(buffer)
        except ContractViolation:
            raise
        except Exception as error:
            error.add_note(
                "To reject malformed input in take_frame() without a crash, call context.stop() and return None."
            )
            raise
        # An incomplete frame needs at least one more byte. So the result does not depend on how the bytes arrive.
        size = len(buffer) + 1 if frame is None else available - len(buffer)
        if size <= 0:
            raise ContractViolation(
                f"{type(connection).__qualname__}.take_frame() returned a frame without removing it from the buffer,"
                " and would return it forever. Remove it in place, as in `del buffer[:size]`."
            )
        has_only_skipped = frame is None and len(buffer) < available  # What is left may be several frames.
        if size > self._limits.max_frame and not has_only_skipped:
            self._on_too_long()
            connection.context.stop()
            return None
        self._last_frame_size = size
        return frame

    def has_ended(self, nursery: trio.Nursery) -> bool:
        if not isinstance(self._source, ReadAhead):
            self._source = ReadAhead(self._stream, nursery, self._timeouts)
        return self._source.has_input_ended()

    async def discard_rest(self) -> None:
        while size := len(await self._source.receive_some()):
            self._discarded += size
