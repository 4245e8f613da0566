"""End a stream's output so that the client can read all of it.

Closing a socket that has unread input sends a TCP reset, which discards the output that is still in transit. So the
server first ends its output, and then discards the input until the client closes too. This is a *lingering close*.

Rejected: `SSLStream.aclose`. It closes the socket right after the close_notify, and so causes that reset.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

import trio

from ._streams import STREAM_ERRORS, as_tls, transport_of

if TYPE_CHECKING:
    from ._streams import TlsStream

MAX_SILENCE: Final = 1.0
"""Seconds of silence after which a client that does not close its side is presumed to send no more."""


async def linger(stream: trio.abc.Stream) -> None:
    """End the output, and return when the client has closed its side or is silent. The caller closes the stream.

    A client can keep sending forever, so the caller must also set a timeout.
    """
    transport, tls = transport_of(stream), as_tls(stream)
    with suppress(trio.TooSlowError, *STREAM_ERRORS):
        if tls is not None:
            with suppress(*STREAM_ERRORS):  # The client has sent more data instead of its own close_notify.
                await _exchange_close_notify(tls)
                return
        if isinstance(transport, trio.abc.HalfCloseableStream):
            await transport.send_eof()
        while True:
            with trio.fail_after(MAX_SILENCE):
                if not await transport.receive_some():
                    return


async def _exchange_close_notify(tls: TlsStream) -> None:
    """Tell the client that the output is complete, and wait for the same from it. Raises `trio.TooSlowError`."""
    await tls.wait_send_all_might_not_block()  # The time for the client's answer must not pass while it still reads.
    # If any input has arrived and is not decrypted yet, `unwrap` fails before it has sent the close_notify
    # (`test_client_that_sends_in_bursts_gets_a_close_notify`).
    while await _discard_buffered_input(tls):
        pass
    with trio.fail_after(MAX_SILENCE):
        await tls.unwrap()


async def _discard_buffered_input(tls: TlsStream) -> bool:
    """Discard some input without waiting for the client, and return whether there was any.

    `SSLStream` has no `receive_nowait`, and a scope that is already cancelled would keep it from looking. So another
    task cancels the call, which it can do only after the call has found nothing and suspended.
    """

    async def cancel() -> None:
        nursery.cancel_scope.cancel()

    has_input = False
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cancel)
        with suppress(*STREAM_ERRORS):  # `unwrap` raises it again, and not in an exception group.
            has_input = bool(await tls.receive_some())
    return has_input
