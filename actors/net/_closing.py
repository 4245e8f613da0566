"""End a stream's output so that the client can read all of it.

Closing a socket that has unread input sends a TCP reset, which discards the output that is still in transit. So the
server first ends its output, and then discards the input until the client closes too. This is a *lingering close*.
Input that arrives after the close causes a reset too, so silence counts only once the kernel has delivered the output.

Rejected: `SSLStream.aclose`. It closes the socket right after the close_notify, and so causes that reset.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

import trio

from ._output import MAX_UNSENT
from ._streams import STREAM_ERRORS, TlsStream, as_tls, has_undelivered_output, transport_of, undelivered_bytes

MAX_SILENCE: Final = 1.0
"""Seconds of silence after which a client that does not close its side is presumed to send no more."""


async def linger(stream: trio.abc.Stream, write_timeout: float, on_discard: Callable[[int], None]) -> bool:
    """End the output, and wait until the client has closed its side, or has all of the output and is silent.

    A client can keep sending forever, so this also ends after `write_timeout` seconds in which the client has taken
    less than 64 KiB. Return False if some output is undelivered then. The caller closes the stream.
    `on_discard` gets the size of each piece of input.
    """
    transport = transport_of(stream)

    async def limit() -> None:
        remaining = undelivered_bytes(transport)
        while True:
            await trio.sleep(write_timeout)
            before, remaining = remaining, undelivered_bytes(transport)
            if before - remaining < MAX_UNSENT or not remaining:
                nursery.cancel_scope.cancel()

    is_finished = False
    async with trio.open_nursery() as nursery:
        if undelivered_bytes(transport) > MAX_UNSENT:
            nursery.start_soon(limit)
        else:  # The usual case needs no task.
            nursery.cancel_scope.deadline = trio.current_time() + write_timeout
        with suppress(*STREAM_ERRORS):
            await _end_output_and_wait(transport, as_tls(stream), on_discard)
        is_finished = True
        nursery.cancel_scope.cancel()
    return is_finished or not has_undelivered_output(transport)


async def _end_output_and_wait(
    transport: trio.abc.Stream, tls: TlsStream | None, on_discard: Callable[[int], None]
) -> None:
    is_data = tls is None  # Encrypted bytes may be only a close_notify.
    if tls is not None:
        try:
            await _exchange_close_notify(tls, on_discard)
            return
        except STREAM_ERRORS as error:
            is_data = getattr(error.__cause__, "reason", None) == "APPLICATION_DATA_AFTER_CLOSE_NOTIFY"
            if is_data:
                on_discard(1)  # OpenSSL does not report the size of the record that it has dropped.
        except trio.TooSlowError:
            if not has_undelivered_output(transport):
                return
    if isinstance(transport, trio.abc.HalfCloseableStream):
        await transport.send_eof()
    while True:
        with trio.move_on_after(MAX_SILENCE) as silence:
            if not (size := len(await transport.receive_some())):
                return
            if is_data:
                on_discard(size)
        if silence.cancelled_caught and not has_undelivered_output(transport):
            return


async def _exchange_close_notify(tls: TlsStream, on_discard: Callable[[int], None]) -> None:
    """Tell the client that the output is complete, and wait for the same from it. Raises `trio.TooSlowError`."""
    await tls.wait_send_all_might_not_block()  # The time for the client's answer must not pass while it still reads.
    # If any input has arrived and is not decrypted yet, `unwrap` fails before it has sent the close_notify
    # (`test_client_that_sends_in_bursts_gets_a_close_notify`).
    while size := await _discard_buffered_input(tls):
        on_discard(size)
    with trio.fail_after(MAX_SILENCE):
        await tls.unwrap()


async def _discard_buffered_input(tls: TlsStream) -> int:
    """Discard some input without waiting for the client, and return its size.

    `SSLStream` has no `receive_nowait`, and a scope that is already cancelled would keep it from looking. So another
    task cancels the call, which it can do only after the call has found nothing and suspended.
    """

    async def cancel() -> None:
        nursery.cancel_scope.cancel()

    size = 0
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cancel)
        with suppress(*STREAM_ERRORS):  # `unwrap` raises it again, and not in an exception group.
            size = len(await tls.receive_some())
    return size
