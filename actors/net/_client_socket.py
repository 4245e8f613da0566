"""Use a client's socket directly, unless a test has patched the methods of its stream to inject errors."""

from __future__ import annotations

from types import MethodType
from typing import TYPE_CHECKING, Final, final

import trio

from lifecycle._util._direct_socket import DirectSocket

if TYPE_CHECKING:
    from collections.abc import Awaitable

_TRIO_METHODS: Final = (trio.SocketStream.send_all, trio.SocketStream.receive_some)


def _is_patched(method: object) -> bool:
    return type(method) is not MethodType or method.__func__ not in _TRIO_METHODS


@final
class ClientSocket:
    """A `DirectSocket` that looks for a patch in each call, because one can come after the client has connected."""

    __slots__ = ("_direct", "_stream")

    def __init__(self, stream: trio.abc.Stream, direct: DirectSocket) -> None:
        self._stream = stream
        self._direct = direct

    @classmethod
    def of(cls, stream: trio.abc.Stream) -> ClientSocket | None:
        """See `DirectSocket.of`."""
        direct = DirectSocket.of(stream)
        return None if direct is None else cls(stream, direct)

    def send_nowait(self, data: bytes | bytearray) -> int:
        """See `DirectSocket.send_nowait`."""
        return 0 if _is_patched(self._stream.send_all) else self._direct.send_nowait(data)

    def receive_some(self) -> Awaitable[bytes | bytearray]:
        """See `Stream.receive_some`."""
        return (self._stream if _is_patched(self._stream.receive_some) else self._direct).receive_some()
