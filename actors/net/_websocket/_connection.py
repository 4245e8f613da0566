"""`WebSocketConnection`: a `Connection` whose frames are WebSocket messages."""

from abc import abstractmethod
from collections.abc import Mapping
from functools import partial
from typing import Any, Final, Never, TypeVar, final

from actors.net._connection import BYTES_LIKE, Connection, find_client
from actors.net._server_actor import client_of
from lifecycle import ContractViolation
from lifecycle._util._validation import is_integer
from transport._websocket._frames import BINARY, TEXT, encode
lazy from actors.net._admission import Handshake

from ._client import WebSocketClient
from ._handshake import begin_handshake
from ._origins import allowed_origins

M_contra = TypeVar("M_contra", contravariant=True, default=Never)

CLOSE_CODES: Final = ((1000, 1003), (1007, 1013), (3000, 4999))
"""The first and last code of each range that may be sent."""


class WebSocketConnection(Connection[M_contra]):
    """Base class for the actor that serves one WebSocket client. Pass the class, or a partial of it, to `listen`.

    `started` runs before the upgrade, so it can check `path` and `headers`, and `refuse` the client. The upgrade
    happens when it returns or writes. The client gets status 500 if it raises, and 503 if it outlasts `idle_timeout`.
    A browser gets an actor only if its page is in the `origins` of `listen`.

    Unless the actor chooses one with `close`, the server sends these close codes:

    - 1000: the actor has stopped.
    - 1001: the server is stopping.
    - 1002: the client has sent a malformed frame.
    - 1007: the client has sent text that is not valid UTF-8.
    - 1008: the actor has called `refuse` after the upgrade. Or the client has sent more than 1,000 consecutive empty
      fragments, or more than 10,000 pings and pongs in 10 s.
    - 1009: the client has sent a message above `max_frame` bytes.
    - 1011: the actor has crashed.

    A client that closes first gets its own code back. A client that reads too slowly or is dead gets no close frame,
    which a browser reports as 1006.

    The messages before a client's close frame are still handled, but their answers are sent for only 0.25 s. After
    that, a write makes `context.stopping` true for its handler. The server reads only 1,024 messages or 64 KiB ahead,
    so a client that disconnects before its close frame has been read counts as lost.

    The server pings every 20 s, or at half of `idle_timeout` if that is sooner. It disconnects a client that has sent
    no complete frame, not even a pong, for `idle_timeout`. `listen(pings=False)` turns the pings off. The HTTP request
    may have 16 KiB. There is no compression.

    The example takes a login from the first message, and joins its group only afterward. A client that answers pings is
    never idle, so such a login needs a timeout of its own.

    Example::

        from trio_websocket import open_websocket

        USERS = {"a-session-token": "ada"}

        class Member(WebSocketConnection):
            user: str | None = None

            def __init__(self, room: Group[Call[Member]]) -> None:
                self.room = room

            async def started(self) -> None:
                self.context.start_soon(self.require_login)

            async def require_login(self) -> None:
                await trio.sleep(10)
                if self.user is None:
                    self.close(4008, "login timed out")

            async def received(self, message: str | bytes) -> None:
                if self.user is not None:
                    self.room.broadcast(Member.show(f"{self.user}: {message}"))
                elif message in USERS:
                    self.user = USERS[message]
                    self.room.join(self.context.ref)
                else:
                    self.close(4001, "invalid token")

            @method
            async def show(self, text: str) -> None:
                await self.write(text)

        server = await listen(system, 0, Member, Group[Call[Member]]("room"))
        async with open_websocket(*server.addresses[0], "/", use_ssl=False) as client:
            await client.send_message("a-session-token")
            await client.send_message("hello")
            assert await client.get_message() == "ada: hello"
    """

    subprotocol: str | None = None
    """The subprotocol to confirm if the client proposes it. A client that does not is served without one.

    To choose among several, read `headers["sec-websocket-protocol"]` in `started`, and set this before the upgrade.
    """

    def __init_subclass__(cls, **kwargs: object) -> None:
        super().__init_subclass__(**kwargs)
        if cls.take_frame is not WebSocketConnection.take_frame:  # pyright: ignore[reportUnknownMemberType]
            raise TypeError(f"{cls.__qualname__} cannot override take_frame, because received() gets whole messages")
        declared: object = vars(cls).get("subprotocol")
        if isinstance(declared, list | tuple | set | bytes):
            raise TypeError(f"{cls.__qualname__}.subprotocol must be one str, or None (got {declared!r})")

    @abstractmethod
    async def received(self, message: str | bytes, /) -> None:
        """Handle one whole message, which is a `str` if it was sent as text. Otherwise like `Connection.received`."""

    async def write(self, message: str | bytes | bytearray | memoryview, /) -> None:
        """Queue one message: as text if it is a `str`, and otherwise as binary data. Raises `TypeError`.

        A lone surrogate, which `json.loads` can return, is sent as `?`, so that one client's text cannot crash its
        recipients. Waiting and cancellation are as for `Connection.write`.
        """
        if isinstance(message, str):
            frame = encode(TEXT, message.encode("utf-8", "replace"))
        elif isinstance(message, BYTES_LIKE):  # pyright: ignore[reportUnnecessaryIsInstance]
            frame = encode(BINARY, bytes(message))
        else:
            raise TypeError(
                f"WebSocketConnection.write() requires a str or bytes (got {type(message).__qualname__}). Serialize it"
                " first, as in write(json.dumps(value))."
            )
        client = _websocket_of(self)
        client.log.has_output = True
        if not (client.is_upgraded and client.output.append(frame)):  # The usual case saves a coroutine.
            await client.write(frame)

    @property
    def path(self) -> str:
        """The path of the request with its query, not decoded: `/chat?room=a%20b`. Use it from `started` on."""
        return _websocket_of(self).request.path

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers of the client's request. Use them from `started` on.

        A lookup ignores letter case, and the keys are in lower case. Values are decoded as Latin-1. Those of a repeated
        header are joined with commas, or with semicolons for `Cookie`.
        """
        return _websocket_of(self).request.headers

    def refuse(self, status: int = 403) -> None:
        """Answer with this HTTP status instead of the upgrade, and stop the actor. Returns immediately.

        The client gets nothing that is written afterward, but `stopping` still runs. After the upgrade, this closes
        with code 1008. Nothing is logged. Raises `ValueError` unless `status` is from 400 to 599.
        """
        if not is_integer(status, 400, 599):
            raise ValueError(f"refuse() requires an HTTP status from 400 to 599 (got {status!r})")
        self.context.stop()
        _websocket_of(self).refuse(status)

    def close(self, code: int = 1000, reason: str = "") -> None:
        """Like `context.stop()`, but choose the close frame, which follows the actor's last output.

        In `started`, this upgrades first. A page can read a close code, but not the status of `refuse`. `reason` is cut
        to 123 bytes. Raises `ValueError` for a code that cannot be sent; those from 4000 to 4999 are for applications.
        Unlike after `refuse`, what the actor writes after this call is still sent.
        """
        if not any(is_integer(code, first, last) for first, last in CLOSE_CODES):
            raise ValueError(f"Close code {code!r} cannot be sent. Use 1000, or your own code from 4000 to 4999.")
        if not isinstance(reason, str):  # pyright: ignore[reportUnnecessaryIsInstance]
            raise TypeError(f"The reason of close() must be a str (got {type(reason).__qualname__})")
        self.context.stop()
        _websocket_of(self).choose_close(code, reason)

    @final
    def take_frame(self, buffer: bytearray, /) -> bytes | None:
        """Not used, because WebSocket has its own framing. Overriding it raises `TypeError`."""
        raise _not_websocket_error(self)

    def must_end_handler_(self) -> bool:
        client = self.client_ or client_of(self.context.cell_)
        return isinstance(client, WebSocketClient) and client.has_write_failed

    @classmethod
    def handshake_(cls, origins: object) -> Handshake:
        return partial(begin_handshake, allowed_origins(origins))


def _websocket_of(connection: WebSocketConnection[Any]) -> WebSocketClient:
    client = connection.client_ or find_client(connection)
    if type(client) is not WebSocketClient:
        raise _not_websocket_error(connection)
    return client


def _not_websocket_error(connection: WebSocketConnection[Any]) -> ContractViolation:
    return ContractViolation(
        f"The server of {type(connection).__qualname__} does not speak WebSocket, because listen() cannot know what a"
        " factory returns. Pass the class itself, or a functools.partial of it."
    )
