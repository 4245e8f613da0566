"""The pipes and sockets between this process and a child that is about to start."""

import os
import socket
from contextlib import suppress
from typing import Self, final

from trio.lowlevel import FdStream

from lifecycle._util._fork import close_in_child


@final
class Connections:
    """A block that starts a child. It closes the child's ends, and after an exception also those of this process.

    Each method that connects returns this process's end, and the number that the other end has in the child. It raises
    `OSError` if the process has no descriptors left.
    """

    def __init__(self) -> None:
        self.inherited: list[int] = []
        """The child's descriptors, while they are open in this process."""
        self._own: list[FdStream | socket.socket] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        self.close_inherited()
        if error_type is not None:
            for end in self._own:
                end.close()

    def pipe_to_child(self) -> tuple[FdStream, int]:
        """Create a pipe that the child reads."""
        reader, writer = os.pipe()
        return self._add(FdStream(writer), reader)

    def pipe_from_child(self) -> tuple[FdStream, int]:
        """Create a pipe that the child writes."""
        reader, writer = os.pipe()
        return self._add(FdStream(reader), writer)

    def socket_pair(self, buffer_bytes: int | None = None) -> tuple[socket.socket, int]:
        """Create connected sockets, optionally with send buffers of this size."""
        own, other = socket.socketpair()
        other.setblocking(True)  # The application may have set a default timeout.
        if buffer_bytes is not None:
            with suppress(OSError):  # The system may have a lower limit.
                for end in (own, other):
                    end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, buffer_bytes)
        return self._add(own, other.detach())

    def _add[E: (FdStream, socket.socket)](self, own: E, inherited: int) -> tuple[E, int]:
        self._own.append(close_in_child(own))
        self.inherited.append(inherited)
        return own, inherited

    def close_inherited(self) -> None:
        """Close this process's copies of the child's descriptors, which would hide the child's death."""
        while self.inherited:
            os.close(self.inherited.pop())
