"""A pool of connections to the Redis primary.

A connection serves one call at a time and is closed if that call is cancelled, so no caller gets another's reply.

After `READONLY`, or a missing key on a replica, which may be behind, the pool closes its connections and resolves the
address again. A call that still reaches a replica raises `StoreUnavailable`.

coredis's own pool cannot close a connection that is in use without losing its slot, and it turns a cancellation during
the login into a `ConnectionError`.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import Any, cast

import attrs
import trio
from coredis.exceptions import AuthorizationError, BusyLoadingError, ReadOnlyError, RedisError, ResponseError

from leases._errors import CertificateRefused, LoginRefused, StoreClosed
from leases._net._dial import StoreDialer

from ._errors import CommandUnconfirmed, PrimaryChanged, RedisConnectFailed, is_from_replica
from ._stream import AnyioStream, Command, RedisConnection
lazy from ._sentinel import PrimaryLocator
lazy from ._url import RedisUrl

CONNECT_TIMEOUT_FRACTION = 0.5
"""The fraction of a call's timeout that connecting may use."""


@attrs.define(eq=False)
class _ConnectAttempt:
    """A connection attempt in progress."""

    done: trio.Event = attrs.field(factory=trio.Event)
    connection: RedisConnection | None = None
    failure: Exception | None = None


class _TaskStatus:
    """The task status object that coredis notifies when a connection is ready."""

    def __init__(self, call: Callable[[], None]) -> None:
        self._call = call

    def started(self, value: object = None) -> None:
        self._call()


class ConnectionPool:
    """Opens connections on demand and reuses them. The caller limits concurrency and keeps `run` running.

    Connects to the primary that `locator` reports, or without one to the URL's endpoint.
    """

    def __init__(self, url: RedisUrl, locator: PrimaryLocator | None = None) -> None:
        self.url = url
        self._locator = locator
        self._dial = StoreDialer(url.tls or StoreDialer().tls, limit=url.timeout * CONNECT_TIMEOUT_FRACTION)
        self._idle: list[RedisConnection] = []
        self._abandoned: list[_ConnectAttempt] = []  # Attempts whose callers were cancelled.
        self._logins: set[AnyioStream] = set()
        self._nursery: trio.Nursery | None = None
        self._running = trio.Event()
        self._closed = False

    async def run(self) -> None:
        """Run the connections' tasks until cancelled or closed."""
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
        """Stop `run` and close all connections. Calls in flight fail immediately."""
        self._closed = True
        if self._nursery is not None:
            self._nursery.cancel_scope.cancel()

    def close_idle(self) -> None:
        """Close unused connections, so that the next call resolves the address again."""
        while self._idle:
            self._idle.pop().invalidate()

    async def execute(self, commands: Sequence[Command], *, idempotent: bool, writes: bool = False) -> list[Any]:
        """Send commands on one connection and return their replies. If cancelled, they may still take effect.

        Retries on a new connection if a pooled one leads to a demoted primary or, if `idempotent`, turns out to be
        broken. With `writes` and `min-replicas`, it then checks with the Sentinels that no failover overlapped the
        call. Raises `RedisConnectFailed`, `PrimaryChanged`, `CommandUnconfirmed`, or the first error reply as a
        `RedisError`.
        """
        while self._idle:
            connection = self._idle.pop()
            if not connection.reusable or self._is_superseded(connection):
                connection.invalidate()
                continue
            try:
                return await self._execute(connection, commands, writes)
            except RedisError as error:
                if not is_from_replica(error):
                    raise
            except CommandUnconfirmed:
                if not idempotent:
                    raise
            self.close_idle()
        return await self._execute(await self._new_connection(), commands, writes)

    async def _execute(self, connection: RedisConnection, commands: Sequence[Command], writes: bool) -> list[Any]:
        reuse, locator = False, self._locator
        epoch = None if locator is None else locator.epoch
        try:
            replies = await connection.execute(commands)
            for reply in replies:
                if isinstance(reply, Exception):
                    raise reply
            if any(map(_reports_missing, replies)):
                await self._confirm_primary(connection)
            if writes and self.url.min_replicas and locator is not None:
                # WAIT is not enough: replicas that are not promoted keep acknowledging the old primary's writes.
                await locator.wait_settled()
            reuse = not self._is_superseded(connection) and (locator is None or locator.epoch == epoch)
        except (ResponseError, BusyLoadingError) as error:
            reuse = not is_from_replica(error)
            raise
        except Exception as error:  # coredis passes on whatever ended the connection.
            raise CommandUnconfirmed("the connection was closed before the reply") from error
        finally:
            if reuse and connection.reusable:
                self._idle.append(connection)
            else:
                connection.invalidate()
        if not reuse:
            raise PrimaryChanged(replies)
        return replies

    async def _confirm_primary(self, connection: RedisConnection) -> None:
        """Verify that a miss came from the primary.

        A demoted one serves stale reads, which would look like data loss.
        """
        (hello,) = await connection.execute([(b"HELLO", 3)])
        if isinstance(hello, Exception):
            if not isinstance(hello, AuthorizationError):  # Early Redis 6 releases apply ACLs to HELLO.
                raise hello
        elif hello.get(b"role") == b"replica":
            raise ReadOnlyError("a replica cannot confirm that a key is missing")
        if self._locator is not None:
            await self._locator.refresh()

    def _is_superseded(self, connection: RedisConnection) -> bool:
        return self._locator is not None and connection.endpoint != self._locator.primary

    async def _new_connection(self) -> RedisConnection:
        """Return a new connection. A cancelled caller leaves its attempt to the next one, which bounds the attempts."""
        self._check_open()
        await self._running.wait()
        assert self._nursery is not None
        if self._abandoned:
            attempt = self._abandoned.pop()
        else:
            attempt = _ConnectAttempt()
            self._nursery.start_soon(self._connect, attempt)
        try:
            await attempt.done.wait()
        except trio.Cancelled:
            self._abandoned.append(attempt)
            raise
        if attempt.connection is None:
            self._check_open()
            raise RedisConnectFailed from attempt.failure
        return attempt.connection

    def _check_open(self) -> None:
        if self._closed:
            raise RedisConnectFailed from StoreClosed(self.url.uid)

    async def _connect(self, attempt: _ConnectAttempt) -> None:
        """Open a connection and run it until it closes."""
        deadline = trio.current_time() + self.url.timeout
        try:
            password = await self._password()
            endpoint = self.url.endpoint if self._locator is None else await self._locator.refresh()
            stream = await self._dial(endpoint)
            wire = AnyioStream(stream, deadline if self._running.is_set() else -inf)
            user = None if self.url.credentials is None else self.url.credentials.user
            await self._run_connection(RedisConnection(wire, endpoint, user, password, self.url.db), attempt)
        except Exception as error:
            attempt.failure = error
        finally:
            attempt.done.set()
            if attempt in self._abandoned:
                self._abandoned.remove(attempt)

    async def _run_connection(self, connection: RedisConnection, attempt: _ConnectAttempt) -> None:
        wire = connection.wire
        self._logins.add(wire)
        try:
            with wire.login:
                await connection.run(task_status=_TaskStatus(lambda: self._ready(connection, attempt)))
        except Exception as error:
            self._check_certificate(connection, error)
            raise
        finally:
            self._logins.discard(wire)

    def _ready(self, connection: RedisConnection, attempt: _ConnectAttempt) -> None:
        connection.wire.logged_in()
        self._logins.discard(connection.wire)
        attempt.connection = connection
        if attempt in self._abandoned:
            self._abandoned.remove(attempt)
            self._idle.append(connection)
        attempt.done.set()

    def _check_certificate(self, connection: RedisConnection, error: Exception) -> None:
        """Raise a certificate error if a TLS server disconnected without replying.

        In TLS 1.3, the server checks the client certificate after the client's handshake has completed.
        """
        endpoint, wire = connection.endpoint, connection.wire
        if endpoint.tls and wire.silent and trio.current_time() < wire.deadline:
            refusal = self._dial.refusal(endpoint, wire.failure)
            if wire.failure is None:
                problem = "the server closed the connection before login and may have rejected the client certificate"
                raise CertificateRefused(str(endpoint), problem) from error
            raise refusal from error

    async def _password(self) -> str | None:
        """Read the password. It is not cached, so it can be rotated without a restart."""
        credentials = self.url.credentials
        if credentials is None:
            return None
        try:
            return await credentials.read()
        except (OSError, ValueError) as error:
            raise LoginRefused(self.url.uid, credentials.user, credentials.describe_failure(error)) from error


def _reports_missing(reply: object) -> bool:
    """Return whether a reply may indicate a missing lease or value: it is, or contains, nil, zero or empty."""
    return not reply or (isinstance(reply, list) and not all(cast("list[object]", reply)))
