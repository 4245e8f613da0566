"""Link addresses, socket and TLS setup, and transport security checks."""

import ipaddress
import os
import socket
import ssl
import stat

import attrs
import trio

from lifecycle._util._address import listed_addresses, split_host_port
from lifecycle._util._fork import close_in_child
from lifecycle._util._logs import get_logger
from lifecycle._util._parse import normalize_url
from lifecycle._util._redact import redact
from lifecycle._util._thread_limit import on_thread_limit

from ._errors import HandshakeFailed, InsecureRefused, LinkSettingsInvalid
from ._tls import encrypted
lazy from ._settings import Identity

_log = get_logger("tenure.transport")


@attrs.frozen
class TcpAddress:
    """A host name or IP address, and a port. Listening on port 0 selects a free port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def loopback(self) -> bool:
        """Whether the host is a loopback address or `localhost`."""
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host.lower() == "localhost"


@attrs.frozen
class UnixAddress:
    """A Unix socket path. Listeners create it with mode 0600, so only the same user can connect."""

    path: str

    def __str__(self) -> str:
        return f"unix:{self.path}"


Address = TcpAddress | UnixAddress
"""A TCP or Unix socket address."""


def address_of(text: str) -> Address:
    """Parse `tcp://host:port`, `host:port`, `[::1]:port` or `unix:/path`. Raises `LinkSettingsInvalid`."""
    text = normalize_url(text)
    if len(listed_addresses(text)) > 1:
        raise LinkSettingsInvalid((f"one text has several addresses; give each separately (got {redact(text)!r})",))
    if text.startswith("unix:"):
        return UnixAddress(text.removeprefix("unix:").removeprefix("//"))
    parts = split_host_port(text.removeprefix("tcp://"))
    port = text.rstrip("/").rpartition(":")[2]
    if parts is None or not (parts[0] and port.isascii() and port.isdigit()):
        raise LinkSettingsInvalid((f"address must be tcp://host:port or unix:/path (got {redact(text)!r})",))
    return TcpAddress(*parts)


def check_protection(
    address: Address, me: Identity, tls: ssl.SSLContext | None, *, listens: bool, insecure: bool
) -> None:
    """Raise `InsecureRefused` if a link lacks required security. `insecure` reduces missing TLS to a warning."""
    if isinstance(address, UnixAddress):
        return
    if tls is None and not address.loopback:
        if not insecure:
            raise InsecureRefused(str(address), "a non-loopback address requires an SSL context or insecure=True")
        _log.warning("Links at %s are not encrypted. Anyone on the network path can read and modify them.", address)
    # A verified certificate authenticates the peer without a token.
    proven = tls is not None and tls.verify_mode == ssl.CERT_REQUIRED
    if not (me.token or proven):
        what = "client" if listens else "server"
        raise InsecureRefused(str(address), f"authentication requires a token or TLS with verified {what} certificates")


def is_open(address: Address, tls: ssl.SSLContext | None) -> bool:
    """Return whether an intermediary could see the plaintext, in which case WebSocket masking is required."""
    return tls is None and isinstance(address, TcpAddress) and not address.loopback


async def connect(address: Address, me: Identity, tls: ssl.SSLContext | None, name: str | None) -> trio.abc.Stream:
    """Connect to `address`. With `tls`, the peer's certificate must match `name`.

    Raises `HandshakeFailed` or `InsecureRefused`. Failure and cancellation leave nothing open.
    """
    try:
        if isinstance(address, UnixAddress):
            if not me.token:
                _check_owner(address)
            stream = await trio.open_unix_socket(address.path)
            close_in_child(stream.socket)
            return stream
        with on_thread_limit():  # A host name is resolved in a thread.
            stream = await trio.open_tcp_stream(address.host, address.port)
        close_in_child(stream.socket)
    except OSError as exc:
        raise HandshakeFailed(str(address), f"the peer is unreachable ({exc.strerror or exc})", "connect") from exc
    if tls is None:
        try:
            remote = str(stream.socket.getpeername()[0])
        except OSError as exc:
            stream.socket.close()
            raise HandshakeFailed(str(address), "the peer reset the connection", "connect") from exc
        if address.loopback and not ipaddress.ip_address(remote.partition("%")[0]).is_loopback:
            await trio.aclose_forcefully(stream)
            raise InsecureRefused(str(address), f"the host name resolves to the non-loopback address {remote}")
        return stream
    return await encrypted(stream, tls, str(address), name or address.host)


async def listen(address: Address) -> trio.SocketListener:
    """Open a listener. Raises `OSError`."""
    if isinstance(address, TcpAddress):
        with on_thread_limit():
            listener = (await trio.open_tcp_listeners(address.port, host=address.host))[0]
        close_in_child(listener.socket)
        return listener
    await _remove_dead(address.path)
    made = close_in_child(trio.socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
    try:
        with on_thread_limit():
            await made.bind(address.path)
        os.chmod(address.path, 0o600)  # noqa: ASYNC240 (nobody can connect before listen)
        made.listen(128)
    except BaseException:
        made.close()
        raise
    return trio.SocketListener(made)


async def _remove_dead(path: str) -> None:
    """Remove a stale socket file left by a killed process."""
    try:
        (await trio.open_unix_socket(path)).socket.close()
    except ConnectionRefusedError:
        os.unlink(path)
    except OSError:
        pass  # The path is absent or not ours to remove. bind() reports any problem.


def _check_owner(address: UnixAddress) -> None:
    about = os.stat(address.path)
    if not stat.S_ISSOCK(about.st_mode) or about.st_mode & 0o077 or about.st_uid != os.geteuid():
        problem = "without a token the socket must have mode 0600 and belong to the user of this process"
        raise InsecureRefused(str(address), problem)
