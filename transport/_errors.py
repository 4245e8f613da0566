"""Errors of the transport package. Their messages never contain secrets."""

from __future__ import annotations

from lifecycle._util._error_classes import error_fields, export_errors


class TransportError(Exception):
    """Base class of all transport errors."""


@error_fields
class HttpSettingsInvalid(TransportError, ValueError):
    """HTTP server settings are invalid. `mistakes` has one message for each invalid field."""

    mistakes: tuple[str, ...]

    def __str__(self) -> str:
        return "Invalid HTTP server settings: " + "; ".join(self.mistakes)


@error_fields
class ListenFailed(TransportError):
    """The server cannot listen on `host` and `port`. `__cause__` is the `OSError`."""

    host: str
    port: int
    problem: str

    def __str__(self) -> str:
        return f"Cannot listen on {self.host} port {self.port}: {self.problem}. Free the address or choose another."


@error_fields
class NotBound(TransportError):
    """`serve` was called without a preceding `bind`. `server` is the server's name."""

    server: str

    def __str__(self) -> str:
        return f"Server {self.server!r} is not bound. Call bind() before serve(), or use run()."


@error_fields
class AcceptFailed(TransportError):
    """A listener stopped after `failures` consecutive errors of `accept`. `__cause__` is the last error."""

    server: str
    failures: int

    def __str__(self) -> str:
        return f"Server {self.server!r} stopped after {self.failures} consecutive failure(s) of accept()"


@error_fields
class AdminTokenRefused(TransportError):
    """The admin token file at `path` is unreadable or invalid, as described by `problem`."""

    path: str
    problem: str

    def __str__(self) -> str:
        return (
            f"Invalid admin token file {self.path!r}: {self.problem}. "
            "It must contain 16 to 4096 printable ASCII characters without spaces."
        )


@error_fields
class SocketClosed(TransportError):
    """A WebSocket connection has closed.

    `code` is the close code (1006 if there was no close frame), and `reason` comes from the side that closed it.
    """

    code: int
    reason: str

    def __str__(self) -> str:
        return f"WebSocket closed with code {self.code}: {self.reason}"


export_errors("transport", private=(SocketClosed,))
