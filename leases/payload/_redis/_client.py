"""Redis commands with timeouts, concurrency limits and the errors of `leases`."""

from collections.abc import Sequence
from typing import Any

import trio
from coredis.exceptions import RedisError

from leases._errors import NotAStore, OutcomeUnknown, PermissionRefused, StoreSilent
from leases._net._limiter import CallLimiter
from lifecycle._util._logs import get_logger

from ._errors import WRONG_MODE, CommandUnconfirmed, PrimaryChanged, RedisConnectFailed, connect_error, reply_error
from ._pool import ConnectionPool
from ._sentinel import PrimaryLocator
lazy from ._stream import Argument, Command
lazy from ._url import RedisUrl

_MIN_THROUGHPUT = 8 * 1024**2  # bytes per second; a put's timeout grows with its size
_LEASE_CONNECTIONS = 2

_log = get_logger("tenure.leases.payload")


class RedisClient:
    """Sends commands to the primary. Leases have their own connections, so a renewal never waits behind a value.

    The functions in `runs` must be running while the client is in use.
    """

    def __init__(self, url: RedisUrl, *, connections: int) -> None:
        self._url = url
        locator = None if url.sentinel is None else PrimaryLocator(url, url.sentinel)
        values, leases = ConnectionPool(url, locator), ConnectionPool(url, locator)
        self._values = values, CallLimiter(url.uid, connections)
        self._leases = leases, CallLimiter(url.uid, _LEASE_CONNECTIONS)
        self._services = (values, leases) if locator is None else (values, leases, locator)
        self.runs = [service.run for service in self._services]

    def close(self) -> None:
        """Close all connections. Calls in flight fail."""
        for service in self._services:
            service.close()

    async def check_server(self) -> None:
        """Raise `NotAStore` for a cluster node, a Sentinel, or a server that may evict values."""
        url = self._url
        server = url.uid if url.sentinel else str(url.endpoint)
        try:
            hello = await self.ask("connect", b"HELLO", 3)
        except PermissionRefused as error:
            if "hello" not in str(error.__cause__).lower():  # Early Redis 6 releases apply ACLs to HELLO.
                raise
        else:
            if problem := WRONG_MODE.get(hello.get(b"mode")):
                raise NotAStore(server, problem)
        try:
            reply: bytes = await self.ask("info", b"INFO", b"memory")
        except PermissionRefused:
            _log.warning("Cannot check that %s has maxmemory-policy noeviction: INFO is not permitted", url.uid)
            return
        lines = [line.partition(":") for line in reply.decode(errors="replace").splitlines()]
        info = {name: value for name, _, value in lines}
        policy = info.get("maxmemory_policy", "noeviction")
        if policy != "noeviction" and info.get("maxmemory", "0") != "0":
            raise NotAStore(server, f"maxmemory-policy {policy} evicts payloads; set it to noeviction")

    async def ask(
        self,
        operation: str,
        command: bytes,
        *arguments: Argument,
        key: str = "",
        of_lease: bool = False,
        writes: bool = False,
        once: bool = False,
    ) -> Any:
        """Send a command and return its reply. `operation` and `key` appear in errors.

        `writes` says that it changes data. With `once`, it is not idempotent and replies with 1 if it took effect, and
        a lost reply raises `OutcomeUnknown` instead of `StoreSilent`.
        """
        commands = [(command, *arguments)]
        return (await self._execute(operation, commands, key, of_lease=of_lease, writes=writes, once=once))[0]

    async def put(self, *commands: Command, key: str, size: int) -> bool:
        """Run idempotent writes of `size` bytes atomically, and return whether the last one reports success.

        Raises `StoreSilent` if fewer replicas than the URL's `min-replicas` acknowledge them.
        """
        url, transaction = self._url, len(commands) > 1
        pipeline: list[Command] = [(b"MULTI",), *commands, (b"EXEC",)] if transaction else [*commands]
        if url.min_replicas:
            pipeline.append((b"WAIT", url.min_replicas, max(1, int(self._timeout(size) / 2 * 1000))))
        replies = await self._execute("put", pipeline, key, size=size, writes=True)
        replicas = replies.pop() if url.min_replicas else 0
        results = replies[-1] if transaction else replies
        for result in results:
            if isinstance(result, RedisError):
                raise reply_error(url, "put", result, key) from result
        if results[-1] and replicas < url.min_replicas:
            raise StoreSilent(url.uid, "put", f"only {replicas} of {url.min_replicas} replicas acknowledged the write")
        return bool(results[-1])

    def _timeout(self, size: int) -> float:
        return self._url.timeout + size / _MIN_THROUGHPUT

    async def _execute(
        self,
        operation: str,
        commands: Sequence[Command],
        key: str,
        *,
        size: int = 0,
        of_lease: bool = False,
        writes: bool,
        once: bool = False,
    ) -> list[Any]:
        pool, limiter = self._leases if of_lease else self._values
        timeout, unconfirmed = self._timeout(size), OutcomeUnknown if once else StoreSilent
        async with limiter.slot(operation, timeout) as deadline:
            try:
                with trio.move_on_at(deadline):
                    return await _execute_on_primary(pool, commands, writes=writes, once=once)
            except RedisConnectFailed as error:
                raise connect_error(self._url, operation, error) from error.__cause__
            except CommandUnconfirmed as error:
                raise unconfirmed(self._url.uid, operation, str(error)) from error.__cause__
            except RedisError as error:
                raise reply_error(self._url, operation, error, key) from error
            pool.close_idle()  # If the host is gone, each of them would cost another timeout.
            raise unconfirmed(self._url.uid, operation, f"no reply within {timeout:g} s")


async def _execute_on_primary(
    pool: ConnectionPool, commands: Sequence[Command], *, writes: bool, once: bool
) -> list[Any]:
    """Execute commands, and repeat them on the new primary if a failover overlapped the call."""
    try:
        return await pool.execute(commands, idempotent=not once, writes=writes)
    except PrimaryChanged as changed:
        try:
            replies = await pool.execute(commands, idempotent=not once, writes=writes)
        except (RedisConnectFailed, RedisError) as error:
            raise changed from error  # Their usual translation would claim that the call had no effect.
        # If the first attempt was replicated in time, the second finds nothing to do.
        return max(replies, changed.replies) if once else replies
