"""Connections to a Redis, by `coredis`. Each carries one request at a time, and one whose answer nobody waited for is
closed: so no caller can be given the answer of another."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Any

import attrs
import trio
from coredis.exceptions import BusyLoadingError, ReadOnlyError, RedisError
from coredis.exceptions import ConnectionError as ConnectionFailed

from .._errors import CertificateRefused, LoginRefused, StoreClosed
from .._net._dial import Dialer
from ._redis_wire import AnyioStream, RedisConnection

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._redis_url import RedisUrl
    from ._redis_wire import Command

CONNECTING = 0.5
"""The part of a call's time that may go into making a connection."""


class Unsent(Exception):
    """There is no connection, and nothing was asked. The cause says why."""


class Unanswered(Exception):
    """The connection ended before the answer."""


@attrs.define(eq=False)
class _Attempt:
    """A connection that is being made."""

    done: trio.Event = attrs.field(factory=trio.Event)
    connection: RedisConnection | None = None
    failure: Exception | None = None


class _Started:
    """What `coredis` calls when a connection is ready."""

    def __init__(self, call: Callable[[], None]) -> None:
        self._call = call

    def started(self, value: object = None) -> None:
        self._call()


class Connections:
    """At most so many requests at a time, each on a connection of its own, which are kept for the next ones. `run` runs
    as long as they are used."""

    def __init__(self, url: RedisUrl, most: int) -> None:
        self._url = url
        self._dial = Dialer(url.tls or Dialer().tls, limit=url.timeout * CONNECTING)
        self._turns = trio.CapacityLimiter(most)
        self._idle: list[RedisConnection] = []
        self._left: list[_Attempt] = []  # those that nobody waits for any more
        self._logins: set[AnyioStream] = set()
        self._nursery: trio.Nursery | None = None
        self._running = trio.Event()
        self._closed = False

    async def run(self) -> None:
        """Hold the connections. Never returns; cancelled, it closes them."""
        try:
            async with trio.open_nursery() as self._nursery:
                self._running.set()
                try:
                    await trio.sleep_forever()
                finally:
                    self._running = trio.Event()
                    for wire in self._logins:
                        wire.abort()
        finally:
            self._idle.clear()

    def close(self) -> None:
        """End `run`, and with it all connections: who waits for an answer is told at once."""
        self._closed = True
        if self._nursery is not None:
            self._nursery.cancel_scope.cancel()

    async def ask(self, *commands: Command, again: bool) -> Any:
        """Send a command, or the commands of a transaction; the answer of the last. With `again` it is repeated if a
        connection that was kept turns out to have ended.
        Raises Unsent, Unanswered, and RedisError if the Redis refuses. Cancelled, it may be done."""
        async with self._turns:
            while self._idle:
                connection = self._idle.pop()
                if connection.reusable:
                    try:
                        return await self._ask(connection, commands)
                    except ReadOnlyError:
                        # The primary was demoted and did nothing. A new connection may reach its successor.
                        while self._idle:
                            self._idle.pop().invalidate()
                    except Unanswered:
                        if not again:
                            raise
            return await self._ask(await self._connected(), commands)

    async def _ask(self, connection: RedisConnection, commands: tuple[Command, ...]) -> Any:
        answered = False
        try:
            replies = await connection.execute(commands)
            for reply in replies:
                if isinstance(reply, Exception):
                    raise reply
            answered = True
        except ReadOnlyError:
            raise  # and close the connection
        except RedisError as error:
            answered = isinstance(error, BusyLoadingError) or not isinstance(error, ConnectionFailed)
            if answered:
                raise
            raise Unanswered from error
        finally:
            if answered and connection.reusable:
                self._idle.append(connection)
            else:
                connection.invalidate()
        return replies[-1]

    async def _connected(self) -> RedisConnection:
        """A new connection. Who is cancelled meanwhile leaves it to the next, so that there are never more than `most`
        of them, made or being made."""
        self._check_open()
        await self._running.wait()
        assert self._nursery is not None
        if self._left:
            attempt = self._left.pop()
        else:
            attempt = _Attempt()
            self._nursery.start_soon(self._connect, attempt)
        try:
            await attempt.done.wait()
        except trio.Cancelled:
            self._left.append(attempt)
            raise
        if attempt.connection is None:
            self._check_open()
            raise Unsent from attempt.failure
        return attempt.connection

    def _check_open(self) -> None:
        if self._closed:
            raise Unsent from StoreClosed(self._url.uid)

    async def _connect(self, attempt: _Attempt) -> None:
        """Make a connection, and carry it until it ends."""
        deadline = trio.current_time() + self._url.timeout
        try:
            password = await self._password()
            stream = await self._dial(self._url.endpoint)
            wire = AnyioStream(stream, deadline if self._running.is_set() else -inf)
            user = None if self._url.credentials is None else self._url.credentials.user
            await self._carry(RedisConnection(wire, self._url.endpoint, user, password, self._url.db), attempt)
        except Exception as error:
            attempt.failure = error
        finally:
            attempt.done.set()
            if attempt in self._left:
                self._left.remove(attempt)

    async def _carry(self, connection: RedisConnection, attempt: _Attempt) -> None:
        wire = connection.wire
        self._logins.add(wire)
        try:
            with wire.login:
                await connection.run(task_status=_Started(lambda: self._ready(connection, attempt)))
        except Exception as error:
            self._check_certificate(wire, error)
            raise
        finally:
            self._logins.discard(wire)

    def _ready(self, connection: RedisConnection, attempt: _Attempt) -> None:
        connection.wire.logged_in()
        self._logins.discard(connection.wire)
        attempt.connection = connection
        if attempt in self._left:
            self._left.remove(attempt)
            self._idle.append(connection)
        attempt.done.set()

    def _check_certificate(self, wire: AnyioStream, error: Exception) -> None:
        """Raises NotSent if a server with TLS ended the connection without a word: since TLS 1.3 it looks at the
        client's certificate when the client has done its handshake."""
        endpoint = self._url.endpoint
        if endpoint.tls and wire.silent and trio.current_time() < wire.deadline:
            refusal = self._dial.refusal(endpoint, wire.failure)
            if wire.failure is None:
                problem = "it ends the connection before the login: this client's certificate may be why"
                raise CertificateRefused(str(endpoint), problem) from error
            raise refusal from error

    async def _password(self) -> str | None:
        """What is said at the login. It is read each time, so that it may be replaced while the process runs."""
        credentials = self._url.credentials
        if credentials is None:
            return None
        try:
            return await credentials.read()
        except (OSError, ValueError) as error:
            problem = f"its password cannot be read from {credentials.source}"
            raise LoginRefused(self._url.uid, credentials.user, problem) from error
