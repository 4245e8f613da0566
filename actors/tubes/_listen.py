"""Listening sockets, made with the standard library alone: a program can listen before it has loaded anything else."""

from __future__ import annotations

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
    """Listen on an address, or with `unix:PATH` on a socket file, in the place of one that is there, as beanstalkd
    does. Raises OSError. With None for `backlog` it only takes the address: clients are refused until the `listen` of
    the socket is called."""
    if host.startswith("unix:"):
        return _listen_on_file(host.removeprefix("unix:"), backlog)
    family, kind, protocol, _, address = socket.getaddrinfo(
        host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
    )[0]
    listener = socket.socket(family, kind, protocol)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(address)
        if backlog is not None:
            listener.listen(backlog)
    except BaseException:
        listener.close()
        raise
    return listener


def _listen_on_file(path: str, backlog: int | None) -> socket.socket:
    try:
        if stat.S_ISSOCK(os.lstat(path).st_mode):
            os.unlink(path)
    except FileNotFoundError:
        pass
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        listener.bind(path)  # fails if something else is there
        if backlog is not None:
            listener.listen(backlog)
    except BaseException:
        listener.close()
        raise
    return listener


class InheritedSocket(socket.socket):
    """A listener that belongs to the service manager, as does its socket file."""


def inherited() -> list[socket.socket]:
    """The sockets that a service manager has opened for this process (`LISTEN_FDS` and `LISTEN_PID` of systemd)."""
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
    """Notes when clients connect while the program is still loading: the system tells it by a signal.

    To a client it is no reason to wait longer that the server has just been started.
    """

    def __init__(self, listeners: list[socket.socket]) -> None:
        self.times: deque[float] = deque(maxlen=BACKLOG)
        """By `time.monotonic`, the first one first."""
        self._listeners = listeners
        signal.signal(signal.SIGIO, self._note)
        self._switch(os.O_ASYNC)

    def _note(self, number: int, frame: object) -> None:
        self.times.append(time.monotonic())

    def stop(self) -> None:
        """From here on, clients are accepted when they come."""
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
    """Where it listens: `127.0.0.1:11300`, or `unix:PATH`."""
    address = listener.getsockname()
    if listener.family == socket.AF_UNIX:
        return f"unix:{address}"
    host = f"[{address[0]}]" if ":" in address[0] else address[0]
    return f"{host}:{address[1]}"
