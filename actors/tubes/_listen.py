"""Listening sockets. This module uses only the standard library, so the server can listen before it imports Trio."""

import fcntl
import os
import signal
import socket
import stat
import time
from collections import deque

BACKLOG = 1024
FIRST_INHERITED = 3


def listen(host: str, port: int, *, backlog: int | None = BACKLOG) -> socket.socket:
    """Listen on a TCP address or `unix:PATH`, replacing an existing socket file as beanstalkd does.

    If `backlog` is None, only bind: clients are refused until the socket's `listen` is called. Raises `OSError`.
    """
    address: str | tuple[object, ...]
    if host.startswith("unix:"):
        address = host.removeprefix("unix:")
        try:
            if stat.S_ISSOCK(os.lstat(address).st_mode):  # for any other file, `bind` fails
                os.unlink(address)
        except FileNotFoundError:
            pass
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    else:
        name = host.encode() if host.isascii() else host  # a str would import the IDNA codec
        family, kind, protocol, _, address = socket.getaddrinfo(
            name or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
        listener = socket.socket(family, kind, protocol)
    try:
        if listener.family != socket.AF_UNIX:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(address)
        if backlog is not None:
            listener.listen(backlog)
    except BaseException:
        listener.close()
        raise
    return listener


class InheritedSocket(socket.socket):
    """A listener that belongs to the service manager, as does its socket file."""


def inherited() -> list[socket.socket]:
    """Return the sockets passed by systemd socket activation (`LISTEN_FDS` and `LISTEN_PID`)."""
    pid = os.environ.pop("LISTEN_PID", None)
    count = os.environ.pop("LISTEN_FDS", "0")
    if not count.isdigit() or (pid is not None and pid != str(os.getpid())):
        return []
    sockets: list[socket.socket] = [
        InheritedSocket(fileno=number) for number in range(FIRST_INHERITED, FIRST_INHERITED + int(count))
    ]
    for found in sockets:
        os.set_inheritable(found.fileno(), False)
    return sockets


class Arrivals:
    """A SIGIO-based recorder of the times at which clients connect during startup.

    The server uses them so that its startup does not lengthen a client's delay or reserve timeout.
    """

    def __init__(self, listeners: list[socket.socket]) -> None:
        self.times: deque[float] = deque(maxlen=BACKLOG)
        """Values of `time.monotonic`, oldest first."""
        self._listeners = listeners
        signal.signal(signal.SIGIO, self._note)
        self._switch(os.O_ASYNC)

    def _note(self, number: int, frame: object) -> None:
        self.times.append(time.monotonic())

    def stop(self) -> None:
        """Stop recording."""
        self._switch(0)
        signal.signal(signal.SIGIO, signal.SIG_IGN)

    def _switch(self, mode: int) -> None:
        for listener in self._listeners:
            fcntl.fcntl(listener, fcntl.F_SETOWN, os.getpid())
            flags = fcntl.fcntl(listener, fcntl.F_GETFL)
            fcntl.fcntl(listener, fcntl.F_SETFL, flags & ~os.O_ASYNC | mode)


def close(listener: socket.socket) -> None:
    """Stop listening, and remove the socket file unless it is inherited."""
    path = listener.getsockname() if listener.family == socket.AF_UNIX and listener.fileno() >= 0 else None
    listener.close()
    if path and not isinstance(listener, InheritedSocket):
        try:
            os.unlink(path)
        except OSError:
            pass


def name_of(listener: socket.socket) -> str:
    """Return the listener's address as `HOST:PORT` or `unix:PATH`."""
    address = listener.getsockname()
    if listener.family == socket.AF_UNIX:
        return f"unix:{address}"
    host = f"[{address[0]}]" if ":" in address[0] else address[0]
    return f"{host}:{address[1]}"
