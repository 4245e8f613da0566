"""Measure and limit the input of a link's stream."""

from __future__ import annotations

from typing import Final, final

import trio

MAX_DISCARD_BYTES: Final = 1 << 20
"""Bytes to read and discard after a protocol violation, so that the peer can still receive the close frame."""


@final
class MeteredStream(trio.abc.Stream):
    """A stream wrapper that counts received bytes, records when they arrive, and enforces a read limit."""

    def __init__(self, stream: trio.abc.Stream, allowance: int) -> None:
        self.stream = stream
        self.allowance: int | None = allowance
        """The remaining read limit in bytes, or None for no limit."""
        self.heard = trio.current_time()
        self.received = 0
        self.discarding = False
        """Whether input is discarded."""
        self.problem: Exception | None = None
        """The error that ended reading."""

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        if self.allowance is not None:
            max_bytes = min(max_bytes or self.allowance, self.allowance)
            if not max_bytes:
                raise trio.ClosedResourceError("read limit exceeded")
        try:
            data = await self.stream.receive_some(max_bytes)
            while self.discarding and data and self.received < MAX_DISCARD_BYTES:
                self.received += len(data)
                data = await self.stream.receive_some(max_bytes)
        except (trio.BrokenResourceError, trio.ClosedResourceError) as exc:
            self.problem = exc
            raise
        self.heard = trio.current_time()
        self.received += len(data)
        if self.allowance is not None:
            self.allowance -= len(data)
        return b"" if self.discarding else data

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self.stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        await self.stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self.stream.aclose()
