"""Accept incoming connections from peers."""

import os
import ssl
from collections import Counter
from contextlib import suppress
from typing import Final, final

import trio

from lifecycle._util._accept import AcceptPolicy
from lifecycle._util._error_observers import report_caught
from lifecycle._util._fork import close_in_child
from lifecycle._util._logs import get_logger
from lifecycle._util._rate_limited_log import RateLimitedLog
from lifecycle._util._recovery_log import RecoveryLog
from lifecycle._util._tls import tls_reason

from .._errors import ListenFailed, TransportError, accept_failed
from ._address import Address, TcpAddress, UnixAddress, check_protection, listen
from ._errors import HandshakeFailed
from ._tls import encrypted
lazy from ._link import Link
lazy from ._links import Links

TLS_TIMEOUT: Final = 5.0
"""Seconds for the TLS handshake."""

MAX_PENDING: Final = 200
"""The maximum number of connections that have not authenticated yet."""
MAX_PENDING_PER_ADDRESS: Final = 16
"""The maximum from one IP address. It does not apply to Unix sockets."""

_log = get_logger("tenure.transport")

_ROUTINE: Final = ("connect", "late", "garbled", "member", "linked")
"""Failures that health checks, port scans and joining nodes cause without any mistake in the setup."""


@final
class Acceptor:
    """A listener that turns incoming connections into links.

    `LinkSettings` limits the time and bytes available to an unauthenticated client. Connections beyond `MAX_PENDING`
    are closed immediately, with a warning.

    Args:
        tls: A server context. Required on a non-loopback address unless `insecure` is set.

    Raises `InsecureRefused` if required encryption or authentication is missing.
    """

    def __init__(
        self, links: Links, address: Address, *, tls: ssl.SSLContext | None = None, insecure: bool = False
    ) -> None:
        check_protection(address, links.me, tls, listens=True, insecure=insecure)
        self.address = address
        """The listening address. Once running, it has the port that was actually bound."""
        self.refused: Counter[str] = Counter()
        """Counts of rejected connections by error code. `full` means a connection limit was reached."""
        self.connections = 0
        """The number of open connections."""
        self._links = links
        self._tls = None if isinstance(address, UnixAddress) else tls
        self._handshakes: dict[trio.abc.Stream, tuple[str, Link | None]] = {}
        """The source and link of each connection that had not authenticated at the last check."""
        self._warnings = RateLimitedLog(_log)

    async def run(self, *, task_status: trio.TaskStatus[Address] = trio.TASK_STATUS_IGNORED) -> None:
        """Accept connections until cancelled, which aborts their links.

        `nursery.start` returns the bound address. Raises `ListenFailed` if binding fails, and `TransportError` if the
        listener fails permanently.
        """
        try:
            listener = await listen(self.address)
        except OSError as exc:
            host, port = (self.address.host, self.address.port) if isinstance(self.address, TcpAddress) else ("", 0)
            raise ListenFailed(host or str(self.address), port, exc.strerror or type(exc).__name__) from exc
        async with listener:
            if isinstance(self.address, TcpAddress):
                self.address = TcpAddress(self.address.host, listener.socket.getsockname()[1])
            try:
                async with trio.open_nursery() as nursery:
                    task_status.started(self.address)
                    failure = await self._accept(listener, nursery)
                    nursery.cancel_scope.cancel()
            finally:
                if isinstance(self.address, UnixAddress):
                    with suppress(FileNotFoundError):
                        os.unlink(self.address.path)
        raise failure

    async def _accept(self, listener: trio.SocketListener, nursery: trio.Nursery) -> TransportError:
        policy, recovery = AcceptPolicy(), RecoveryLog(_log)
        while True:
            try:
                stream = await listener.accept()
                close_in_child(stream.socket)
            except OSError as exc:
                pause = policy.failed(exc.errno)
                if pause is None:
                    return accept_failed(f"links at {self.address}", policy.failures, exc)
                if policy.failures == 1:
                    _log.warning("Cannot accept a connection on %s, retrying: %r", self.address, exc)
                    recovery.failed("accept")
                await trio.sleep(pause)
                continue
            policy.accepted()
            recovery.succeeded("accept", "Accepting connections on %s again", self.address)
            source = self._source(stream)
            if self._is_full(source):
                self.refused["full"] += 1
                text = "Refused a connection from %s, because too many have not authenticated yet. A node will retry."
                self._warnings.warning("full", text, source)
                stream.socket.close()
            else:
                self.connections += 1
                self._handshakes[stream] = source, None
                nursery.start_soon(self._serve, stream, source)

    def _is_full(self, source: str) -> bool:
        pending = {key: each for key, each in self._handshakes.items() if each[1] is None or each[1].peer is None}
        self._handshakes = pending
        from_source = sum(other == source for other, _ in pending.values())
        is_source_full = from_source >= MAX_PENDING_PER_ADDRESS and isinstance(self.address, TcpAddress)
        return len(pending) >= MAX_PENDING or is_source_full

    def _source(self, stream: trio.SocketStream) -> str:
        if isinstance(self.address, UnixAddress):
            return str(self.address)
        try:
            return str(stream.socket.getpeername()[0])
        except OSError:
            return "gone"

    async def _serve(self, stream: trio.abc.Stream, source: str) -> None:
        try:
            secured = stream if self._tls is None else await self._encrypted(stream, self._tls, source)
            link = self._links.make(secured, dials=False, address=source)
            self._handshakes[stream] = source, link
            await self._links.carry(link)
        except HandshakeFailed as exc:
            self.refused[exc.code] += 1
            self._log_refusal(exc)
        except Exception as error:
            report_caught(error, "a link handler")
            _log.exception("Unexpected error on a connection from %s", source)
        finally:
            self._handshakes.pop(stream, None)
            self.connections -= 1

    def _log_refusal(self, error: HandshakeFailed) -> None:
        cause = error.__cause__
        is_disconnect = error.code == "tls" and cause is not None and not tls_reason(cause)
        if is_disconnect or error.code in _ROUTINE:
            _log.info("%s", error)
        else:  # The key omits what the peer chooses, so that it cannot flood the log.
            self._warnings.warning(
                f"{error.code} {getattr(cause, 'verify_code', tls_reason(cause))}".strip(), "%s", error
            )

    async def _encrypted(self, stream: trio.abc.Stream, tls: ssl.SSLContext, source: str) -> trio.abc.Stream:
        with trio.move_on_after(TLS_TIMEOUT):
            return await encrypted(stream, tls, source)
        raise HandshakeFailed(source, f"the TLS handshake timed out after {TLS_TIMEOUT:g} s", "late")
