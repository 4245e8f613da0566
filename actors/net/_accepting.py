"""Take new clients from a listener, and complete their TLS handshakes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import trio

from lifecycle._util._accept import AcceptPolicy

from ._streams import STREAM_ERRORS

if TYPE_CHECKING:
    from ._log import ServerLog
    from ._streams import TlsStream


async def accept(listener: trio.abc.Listener[Any], log: ServerLog) -> trio.abc.Stream:
    """Return the next client's stream. Retry the errors that can pass, such as running out of file descriptors."""
    policy = AcceptPolicy()
    while True:
        try:
            stream: trio.abc.Stream = await listener.accept()
            log.accepted()
            return stream
        except OSError as error:
            if (delay := policy.failed(error.errno)) is None:
                raise
            if delay:  # Otherwise only one pending connection has failed.
                log.cannot_accept(error)
        await trio.sleep(delay)


async def complete_handshake(tls: TlsStream, peer: object, within: float, log: ServerLog) -> bool:
    """Return whether the client completes its handshake in `within` seconds."""
    with trio.move_on_after(within):
        try:
            await tls.do_handshake()
        except STREAM_ERRORS as error:
            log.handshake_failed(peer, error)
            return False
        return True
    log.handshake_timed_out(peer)
    return False
