"""Read and write a plain socket without the wrappers of `trio.SocketStream`, which cost more than the system calls."""

import os
from typing import Final, final

import trio

DEFAULT_RECEIVE_BYTES: Final = 1 << 16


def is_system_socket(socket: trio.socket.SocketType) -> bool:
    """Return False for the socket of a custom `SocketFactory`, as in the simulation, which must see all traffic."""
    return type(socket).__module__.startswith("trio.")


@final
class DirectSocket:
    """Fast paths for a stream's socket, which the stream still owns."""

    __slots__ = ("_fileno",)

    def __init__(self, stream: trio.SocketStream) -> None:
        self._fileno = stream.socket.fileno  # Not the number itself, which can be reused once the socket is closed.

    @classmethod
    def of(cls, stream: trio.abc.Stream) -> DirectSocket | None:
        """Return the fast paths of `stream`, or None if it is not a plain socket of the operating system."""
        if isinstance(stream, trio.SocketStream) and is_system_socket(stream.socket):
            return cls(stream)
        return None

    def send_nowait(self, data: bytes | bytearray) -> int:
        """Write what fits in the send buffer, and return the number of bytes.

        An error counts as 0 bytes. The caller passes the rest to `Stream.send_all`, which waits or raises.
        """
        try:
            return os.write(self._fileno(), data)
        except OSError:
            return 0

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """See `Stream.receive_some`."""
        while True:
            try:
                await trio.lowlevel.wait_readable(self._descriptor())
                return os.read(self._descriptor(), max_bytes or DEFAULT_RECEIVE_BYTES)
            except BlockingIOError:
                continue
            except OSError as exc:
                raise trio.BrokenResourceError(f"Cannot read from the socket: {exc}") from exc

    def _descriptor(self) -> int:
        descriptor = self._fileno()
        if descriptor < 0:
            raise trio.ClosedResourceError("The socket is closed")
        return descriptor
