"""The TLS handshake of a link. A failure is explained to both sides."""

import ssl
from contextlib import suppress
from typing import Any, Final

import trio

from lifecycle._util._tls import describe_tls_failure, tls_reason

from ._errors import HandshakeFailed

TLS_REQUIRED: Final = 426
"""The HTTP status with which a TLS listener answers a request in plain text."""

_TLS_REQUIRED_RESPONSE: Final = (
    b"HTTP/1.1 %d Upgrade Required\r\nUpgrade: TLS/1.2\r\nConnection: Upgrade, close\r\nContent-Length: 0\r\n\r\n"
    % TLS_REQUIRED
)
_LINGER: Final = 0.5
_LINGER_READS: Final = 4


async def encrypted(
    stream: trio.abc.Stream, tls: ssl.SSLContext, address: str, name: str | None = None
) -> trio.SSLStream[trio.abc.Stream]:
    """Perform the TLS handshake, as the server if `name` is None.

    On failure, closes the stream and raises `HandshakeFailed`.
    """
    try:
        secured = trio.SSLStream(stream, tls, server_hostname=name, server_side=name is None, https_compatible=True)
    except ValueError as exc:
        await trio.aclose_forcefully(stream)
        raise HandshakeFailed(address, f"{name!r} is not a valid TLS server name", "tls") from exc
    try:
        try:
            await secured.do_handshake()
            return secured
        except (trio.BrokenResourceError, trio.ClosedResourceError, ssl.CertificateError) as exc:
            cause = exc.__cause__ or exc
        await _send_reason(secured, cause)
        raise tls_failed(address, cause)
    except BaseException:
        await trio.aclose_forcefully(stream)
        raise


def tls_failed(address: str, cause: BaseException | None) -> HandshakeFailed:
    """Return the error for a handshake that ended with `cause`."""
    problem = describe_tls_failure(cause, "the peer", "this node's certificate")
    error = HandshakeFailed(address, f"TLS failed: {problem}", "tls")
    error.__cause__ = cause
    return error


async def _send_reason(secured: trio.SSLStream[trio.abc.Stream], cause: BaseException) -> None:
    """Tell the peer why it was refused, because it usually has the certificate or setting that must change."""
    # Trio leaves OpenSSL's alert unsent in this buffer, and has no public way to flush it after an error.
    unsent: ssl.MemoryBIO = getattr(secured, "_outgoing", None) or ssl.MemoryBIO()
    data = _TLS_REQUIRED_RESPONSE if tls_reason(cause) == "HTTP_REQUEST" else unsent.read()
    if data and tls_reason(cause):
        with suppress(trio.BrokenResourceError, trio.ClosedResourceError), trio.move_on_after(_LINGER):
            await secured.transport_stream.send_all(data)
            for _ in range(_LINGER_READS):  # Closing with unread input resets the connection, which can lose `data`.
                if not await secured.transport_stream.receive_some():
                    break


def names_of(stream: trio.abc.Stream) -> tuple[str, ...] | None:
    """Return the DNS names in the peer's certificate, or None if it presented none."""
    certificate: dict[str, Any] | None = stream.getpeercert() if isinstance(stream, trio.SSLStream) else None
    if not certificate:
        return None
    return tuple(str(name) for kind, name in certificate.get("subjectAltName", ()) if kind == "DNS")
