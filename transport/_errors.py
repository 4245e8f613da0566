"""The errors of this package. Texts say what happened, to which object, and what to do; never what a secret is."""

from __future__ import annotations


class TransportError(Exception):
    """Root of all errors that this package raises."""


class HttpSettingsInvalid(TransportError):
    """Settings of an HTTP server were refused. `mistakes` holds every one of them, each a sentence naming its field."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid HTTP server settings: " + "; ".join(self.mistakes)


class ListenFailed(TransportError):
    """An address cannot be listened on; the cause is the system's error. `host` and `port` are what was asked for."""

    def __init__(self, host: str, port: int, problem: str) -> None:
        super().__init__(host, port, problem)
        self.host = host
        self.port = port
        self.problem = problem

    def __str__(self) -> str:
        return f"Cannot listen on {self.host} port {self.port}: {self.problem}. Free the address or choose another."


class NotBound(TransportError):
    """A server was to serve before it was bound, or after it was closed. `server` is its name."""

    def __init__(self, server: str) -> None:
        super().__init__(server)
        self.server = server

    def __str__(self) -> str:
        return f"Server {self.server!r} is not bound. Call bind() before serve(), or use run()."


class AcceptFailed(TransportError):
    """A listener takes no connections any more; the cause is the last error. `failures` is how many came in a row."""

    def __init__(self, server: str, failures: int) -> None:
        super().__init__(server, failures)
        self.server = server
        self.failures = failures

    def __str__(self) -> str:
        return f"Server {self.server!r} stopped after {self.failures} consecutive failure(s) of accept()"


class AdminTokenRefused(TransportError):
    """The file of the admin token holds no usable token. `path` is the file, `problem` what is wrong with it."""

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
    """A websocket with a browser is over. `code` is that of the websocket protocol (1006: nobody has said why),
    `reason` what the browser, or this side, gave as one."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(code, reason)
        self.code = code
        self.reason = reason

    def __str__(self) -> str:
        return f"WebSocket closed with code {self.code}: {self.reason}"
