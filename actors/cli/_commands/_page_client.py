"""Reads the live page of a running program: one bounded request for each look."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING, Final, TypeVar
from urllib.parse import urlencode, urlsplit

import h11
import msgspec
import trio

from lifecycle import leaves

if TYPE_CHECKING:
    from collections.abc import Mapping

FORMAT: Final = 1
"""The format of the answers that this version reads."""

WITHIN: Final = 5.0
"""Seconds for a whole answer."""

LARGEST: Final = 16 * 2**20
"""Bytes of an answer, at most."""


class PageFailed(Exception):
    """The page was not read; the message says why, and what to do."""

    def __init__(self, url: str, problem: str) -> None:
        super().__init__(f"{url} {problem}")
        self.url = url
        self.problem = problem


class PageUrlRefused(PageFailed):
    """The URL, or what was asked of the page, cannot be used."""


class ActorRow(msgspec.Struct, frozen=True):
    """One actor, as the page tells of it."""

    path: str
    level: int
    body: str
    state: str
    restarts: int
    queued: int
    capacity: int | None
    handled: int
    message: str | None = None
    """The class of the one in hand."""
    age: float | None = None
    """Seconds since it was taken."""
    error: str | None = None
    """What the last crash was."""


class ActorTree(msgspec.Struct, frozen=True):
    """The actors of a system, or some of them."""

    format: int
    system: str
    uptime: float
    total: int
    """How many there are."""
    omitted: int
    """How many more would have been wanted."""
    actors: tuple[ActorRow, ...]


class ActorDetails(ActorRow, frozen=True, kw_only=True):
    """One actor, with what takes longer to find out."""

    format: int = FORMAT
    stack: tuple[str, ...] = ()
    """Where it stands: a line for each frame, the innermost last."""
    children: tuple[str, ...] = ()
    watchers: tuple[str, ...] = ()


class _Head(msgspec.Struct):
    format: int


T = TypeVar("T")


class PageClient:
    """The live page at a URL such as `http://127.0.0.1:9100`. Without a scheme it is http, and a port alone is one of
    this machine. Raises `PageUrlRefused`."""

    def __init__(self, url: str) -> None:
        place = f"127.0.0.1:{url}" if url.isascii() and url.isdigit() else url
        self.url = place if "://" in place else f"http://{place}"
        try:
            parts = urlsplit(self.url)
            port = parts.port
        except ValueError as error:
            raise PageUrlRefused(url, f"is no URL: {error}") from error
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.username is not None:
            raise PageUrlRefused(parts.scheme, "is no place of a live page: write http://HOST:PORT")
        self._tls = parts.scheme == "https"
        self._host = parts.hostname
        self._port = port or (443 if self._tls else 80)
        self._authority = parts.netloc
        self._path = parts.path.rstrip("/")

    async def tree(self, *, sort: str = "path", limit: int = 1000, under: str = "", filter: str = "") -> ActorTree:
        """The actors. Raises `PageFailed`; `PageUrlRefused` where the page does not take what is asked."""
        wanted = {"sort": sort, "limit": str(limit), "under": under, "filter": filter}
        return await self._get("/tree.json", {key: value for key, value in wanted.items() if value}, ActorTree)

    async def actor(self, path: str) -> ActorDetails:
        """One actor. Raises as `tree`."""
        return await self._get("/actor.json", {"path": path}, ActorDetails)

    async def _get(self, path: str, query: Mapping[str, str], kind: type[T]) -> T:
        try:
            with trio.fail_after(WITHIN):
                status, body = await self._ask(f"{self._path}{path}?{urlencode(query)}")
        except trio.TooSlowError as error:
            raise PageFailed(self.url, f"has not answered within {WITHIN:.0f} s") from error
        except (OSError, trio.BrokenResourceError, ssl.SSLError) as error:
            raise PageFailed(
                self.url, f"cannot be reached: {_why(error)}; does the program show its page there?"
            ) from error
        except h11.RemoteProtocolError as error:
            raise PageFailed(self.url, f"does not speak HTTP: {error}") from error
        if status == 400 or (status == 404 and "path" in query):
            raise PageUrlRefused(self.url, f"does not take this: {body[:200].decode(errors='replace').strip()}")
        if status != 200:
            raise PageFailed(self.url, f"answers {status} to {path}; is it the live page of a program with actors?")
        return self._read(body, kind)

    def _read(self, body: bytes, kind: type[T]) -> T:
        try:
            found = msgspec.json.decode(body, type=_Head).format
            if found > FORMAT:
                raise PageFailed(self.url, f"answers in format {found}, this program reads {FORMAT}: take a newer one")
            return msgspec.json.decode(body, type=kind)
        except msgspec.DecodeError as error:
            raise PageFailed(self.url, f"is no live page of a program with actors: {error}") from error

    async def _ask(self, target: str) -> tuple[int, bytes]:
        """One request on a connection of its own."""
        client = h11.Connection(h11.CLIENT)
        headers = [("Host", self._authority), ("Accept", "application/json"), ("Connection", "close")]
        request = client.send(h11.Request(method="GET", target=target, headers=headers)) or b""
        request += client.send(h11.EndOfMessage()) or b""
        async with await self._connect() as stream:
            await stream.send_all(request)
            status, body = 0, bytearray()
            while True:
                event = client.next_event()
                if event is h11.NEED_DATA:
                    client.receive_data(bytes(await stream.receive_some(65536)))
                elif isinstance(event, h11.Response):
                    status = event.status_code
                elif isinstance(event, h11.Data):
                    body += event.data
                    if len(body) > LARGEST:
                        raise PageFailed(self.url, f"answers more than {LARGEST // 2**20} MiB: ask for fewer actors")
                elif not isinstance(event, h11.InformationalResponse):
                    return status, bytes(body)

    async def _connect(self) -> trio.abc.Stream:
        if self._tls:
            return await trio.open_ssl_over_tcp_stream(self._host, self._port, https_compatible=True)
        return await trio.open_tcp_stream(self._host, self._port)


def _why(error: Exception) -> str:
    """The first of the reasons: Trio tries all addresses of a host."""
    first = leaves(error.__cause__ or error)[0]
    return getattr(first, "strerror", None) or str(first) or type(first).__name__
