"""Errors of the transport package. Their messages never contain secrets."""

from __future__ import annotations

from lifecycle._util._error_classes import export_errors


class TransportError(Exception):
    """Base class of all transport errors."""


class HttpSettingsInvalid(TransportError, ValueError):
    """HTTP server settings are invalid. `mistakes` has one message for each invalid field."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid HTTP server settings: " + "; ".join(self.mistakes)


class ListenFailed(TransportError):
    """The server cannot listen on `host` and `port`. `__cause__` is the `OSError`."""

    def __init__(self, host: str, port: int, problem: str) -> None:
        super().__init__(host, port, problem)
        self.host = host
        self.port = port
        self.problem = problem

    def __str__(self) -> str:
        return f"Cannot listen on {self.host} port {self.port}: {self.problem}. Free the address or choose another."


class NotBound(TransportError):
    """`serve` was called without a preceding `bind`. `server` is the server's name."""

    def __init__(self, server: str) -> None:
        super().__init__(server)
        self.server = server

    def __str__(self) -> str:
        return f"Server {self.server!r} is not bound. Call bind() before serve(), or use run()."


class AcceptFailed(TransportError):
    """A listener stopped after `failures` consecutive errors of `accept`. `__cause__` is the last error."""

    def __init__(self, server: str, failures: int) -> None:
        super().__init__(server, failures)
        self.server = server
        self.failures = failures

    def __str__(self) -> str:
        return f"Server {self.server!r} stopped after {self.failures} consecutive failure(s) of accept()"


class AdminTokenRefused(TransportError):
    """The admin token file at `path` is unreadable or invalid, as described by `problem`."""

    def __init__(self, path: str, problem: str) -> None:
        super().__init__(path, problem)
        self.path = path
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"Invalid admin token file {self.path!r}: {self.problem}. "
            "It must contain 16 to 4096 printable ASCII characters without spaces."
        )


class SocketClosed(TransportError):
    """A WebSocket connection has closed.

    `code` is the close code (1006 if there was no close frame), and `reason` comes from the side that closed it.
    """

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(code, reason)
        self.code = code
        self.reason = reason

    def __str__(self) -> str:
        return f"WebSocket closed with code {self.code}: {self.reason}"


export_errors("transport", private=(SocketClosed,))
