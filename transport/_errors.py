"""Errors of the transport package. Their messages never contain secrets."""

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


def accept_failed(server: str, failures: int, cause: OSError) -> TransportError:
    error = TransportError(f"Server {server!r} stopped after {failures} consecutive failure(s) of accept()")
    error.__cause__ = cause
    return error


def invalid_admin_token(path: str, problem: str) -> TransportError:
    return TransportError(
        f"Invalid admin token file {path!r}: {problem}. It must contain 16 to 4096 printable ASCII characters without "
        "spaces."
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
