"""Simulated IPv4 TCP sockets and host names, installed through Trio's socket factory and resolver."""

import errno
import os
import socket
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Any, Final, final

import trio

from ._network import Network, Route

WINDOW: Final = 256 * 1024
"""Unread bytes at which a sender blocks."""

CONNECT_TIMEOUT: Final = 127.0
"""Seconds until an unanswered connection attempt fails, as on Linux."""

ANY: Final = "0.0.0.0"
LOOPBACK: Final = "127.0.0.1"


def _error(code: int) -> OSError:
    return OSError(code, os.strerror(code))


@final
class Sockets(trio.abc.SocketFactory, trio.abc.HostnameResolver):
    """The sockets and addresses of all hosts."""

    def __init__(self, network: Network, current_host: Callable[[], str]) -> None:
        self.network = network
        self.addresses: dict[str, str] = {}
        """IP addresses by host name."""
        self.bound: dict[tuple[str, int], SimulatedSocket] = {}
        self.open: dict[SimulatedSocket, None] = {}
        self._current_host = current_host
        self._ports = count()

    def of_host(self, host: str) -> list[SimulatedSocket]:
        return [each for each in self.open if each.host == host]

    def free_port(self) -> int:
        return 32768 + next(self._ports) % 28000

    def resolve(self, name: str) -> str:
        """Return the IP address of a host name. An address is returned unchanged."""
        address = LOOPBACK if name == "localhost" else self.addresses.get(name, name or ANY)
        if not address.replace(".", "").isdigit():
            raise socket.gaierror(socket.EAI_NONAME, f"No simulated host is named {name!r}")
        return address

    async def getaddrinfo(
        self,
        host: bytes | None,
        port: bytes | str | int | None,
        family: int = 0,
        type: int = 0,
        proto: int = 0,
        flags: int = 0,
    ) -> list[Any]:
        await trio.lowlevel.checkpoint()
        address = self.resolve((host or b"").decode()), int(port or 0)
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", address)]

    async def getnameinfo(self, sockaddr: tuple[Any, ...], flags: int) -> tuple[str, str]:
        await trio.lowlevel.checkpoint()
        return sockaddr[0], str(sockaddr[1])

    def socket(self, family: int = socket.AF_INET, type: int = socket.SOCK_STREAM, proto: int = 0) -> SimulatedSocket:
        if (family, type) != (socket.AF_INET, socket.SOCK_STREAM):
            raise OSError(errno.EAFNOSUPPORT, "The simulated network supports only TCP over IPv4")
        return SimulatedSocket(self, self._current_host())


@final
class SimulatedSocket(trio.socket.SocketType):
    """The part of a socket that `trio.SocketStream` and `trio.SocketListener` use."""

    def __init__(self, sockets: Sockets, host: str) -> None:
        super().__init__()
        self.host = host
        self._sockets = sockets
        self._address = (ANY, 0)
        self._backlog: deque[SimulatedSocket] | None = None
        self._peer: SimulatedSocket | None = None
        self._route = Route(sockets.network, host, host)
        self._received = bytearray()
        self._unread = 0  # sent, but not yet read by the peer
        self._errno = 0
        self._sent_eof = self._received_eof = self._closed = False
        self._waiters = trio.lowlevel.ParkingLot()
        sockets.open[self] = None

    @property
    def family(self) -> socket.AddressFamily:
        return socket.AF_INET

    @property
    def type(self) -> socket.SocketKind:
        return socket.SOCK_STREAM

    @property
    def did_shutdown_SHUT_WR(self) -> bool:
        return self._sent_eof

    def fileno(self) -> int:
        return -1 if self._closed else 2**30  # never a real descriptor

    def setsockopt(self, *args: Any, **kwargs: Any) -> None:
        """Ignore the option."""

    def getsockopt(self, level: int, optname: int, buflen: int | None = None) -> Any:
        return int(optname == socket.SO_ACCEPTCONN and self._backlog is not None)

    def getsockname(self) -> tuple[str, int]:
        return self._address

    def getpeername(self) -> tuple[str, int]:
        return self._connected()._address

    def __enter__(self) -> SimulatedSocket:
        return self

    def __exit__(self, *args: object, **kwargs: object) -> None:
        self.close()

    # Connecting

    async def bind(self, address: Any) -> None:
        await trio.lowlevel.checkpoint()
        ip, port = self._sockets.resolve(address[0]), address[1] or self._sockets.free_port()
        if ip not in (ANY, LOOPBACK, self._sockets.addresses[self.host]):
            raise _error(errno.EADDRNOTAVAIL)
        if self._sockets.bound.setdefault((self.host, port), self) is not self:
            raise _error(errno.EADDRINUSE)
        self._address = ip, port

    def listen(self, backlog: int = 0) -> None:
        self._backlog = deque()

    async def accept(self) -> tuple[SimulatedSocket, tuple[str, int]]:
        if self._backlog is None:
            raise _error(errno.EINVAL)
        await self._wait(lambda: self._backlog)
        accepted = self._backlog.popleft()
        return accepted, accepted.getpeername()

    async def connect(self, address: Any) -> None:
        sockets = self._sockets
        ip = sockets.resolve(address[0])
        hosts = {ANY: self.host, LOOPBACK: self.host} | {each: name for name, each in sockets.addresses.items()}
        if ip not in hosts:
            raise _error(errno.EHOSTUNREACH)
        if not self._address[1]:
            self._address = LOOPBACK if ip == LOOPBACK else sockets.addresses[self.host], sockets.free_port()
        self._route = Route(sockets.network, self.host, hosts[ip])
        self._route.send(partial(self._on_syn, ip, address[1]))
        with trio.move_on_after(CONNECT_TIMEOUT):
            await self._wait(lambda: self._peer)
            return
        raise _error(errno.ETIMEDOUT)

    def _on_syn(self, ip: str, port: int) -> None:
        if self._closed:
            return
        target = self._route.target
        back = Route(self._sockets.network, target, self.host)
        listener = self._sockets.bound.get((target, port))
        if listener is None or listener._backlog is None or listener._address[0] not in (ANY, ip):
            back.send(partial(self._fail, errno.ECONNREFUSED))
            return
        accepted = SimulatedSocket(self._sockets, target)
        accepted._address, accepted._peer, accepted._route = (ip, port), self, back
        back.send(partial(self._on_accepted, accepted))
        listener._backlog.append(accepted)
        listener._waiters.unpark_all()

    def _on_accepted(self, peer: SimulatedSocket) -> None:
        self._peer = peer
        self._on_data(b"")  # Wakes `connect`, or resets the peer if `connect` has given up.

    # Data

    async def wait_writable(self) -> None:
        await self._wait(lambda: self._unread < WINDOW)

    async def send(self, bytes: Any, flags: int = 0) -> int:
        await self._sockets.network.io_points.checkpoint(self.host)
        await self.wait_writable()
        if self._sent_eof:
            raise _error(errno.EPIPE)
        data = memoryview(bytes).cast("B")[: WINDOW - self._unread].tobytes()
        self._unread += len(data)
        self._route.send(partial(self._connected()._on_data, data))
        await self._sockets.network.io_points.checkpoint(self.host)
        return len(data)

    async def recv(self, bufsize: int, flags: int = 0, /) -> bytes:
        peer = self._connected()
        await self._wait(lambda: self._received or self._received_eof, drain=True)
        data = bytes(self._received[:bufsize])
        del self._received[:bufsize]
        if peer._unread >= WINDOW:
            peer._waiters.unpark_all()
        peer._unread -= len(data)
        return data

    def _on_data(self, data: bytes) -> None:
        if self._closed:
            self._route.send(self._connected()._fail)
        elif not self._errno:
            self._received += data
            self._waiters.unpark_all()

    def _on_eof(self) -> None:
        self._received_eof = not self._errno
        self._waiters.unpark_all()

    async def _wait(self, is_ready: Callable[[], object], *, drain: bool = False) -> None:
        """Wait for `is_ready` or an error. With `drain`, what arrived before the error takes precedence."""
        if self._closed or self._errno or is_ready():
            await trio.lowlevel.checkpoint()
        while not (self._closed or self._errno or is_ready()):
            await self._waiters.park()
        if self._closed:
            raise _error(errno.EBADF)
        if self._errno and not (drain and is_ready()):
            raise _error(self._errno)

    def _connected(self) -> SimulatedSocket:
        if self._peer is None:
            raise _error(errno.ENOTCONN)
        return self._peer

    # Closing

    def shutdown(self, flag: int) -> None:
        if flag != socket.SHUT_RD and not self._sent_eof:
            self._sent_eof = True
            self._route.send(self._connected()._on_eof)

    def close(self) -> None:
        if self._closed:
            return
        if self._peer is not None:
            self._route.send(self._peer._fail if self._received else self._peer._on_eof)
        self._release()
        for pending in self._backlog or ():
            pending.close()

    def power_off(self) -> None:
        """Close without notifying the peer, which gets a reset only if it sends after the host has restarted."""
        self._route.drop()
        if (peer := self._peer) is not None and peer._peer is None:  # Our SYN-ACK was lost, so the peer retransmits.
            peer._route.send(partial(peer._on_syn, *self._address))
        self._release()

    def reset(self) -> None:
        """Fail both ends of the connection, if there is one, and lose the data in flight."""
        if self._peer is not None:
            self._fail()
            self._peer._fail()

    def _fail(self, code: int = errno.ECONNRESET) -> None:
        self._errno = code
        self._waiters.unpark_all()

    def _release(self) -> None:
        self._closed = True
        self._sockets.open.pop(self, None)
        if self._sockets.bound.get((self.host, self._address[1])) is self:
            del self._sockets.bound[self.host, self._address[1]]
        self._waiters.unpark_all()
