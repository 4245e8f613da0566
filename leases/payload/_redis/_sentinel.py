"""Finds and follows the Redis primary through Sentinel."""

from __future__ import annotations

from typing import TYPE_CHECKING

import trio
from coredis.exceptions import RedisError, UnknownCommandError

from leases._errors import LeasesError, NotAStore, StoreUnavailable
from leases._net._endpoint import Endpoint
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._errors import CommandUnconfirmed, RedisConnectFailed, connect_error, reply_error
from ._pool import ConnectionPool
from ._url import RedisUrl

if TYPE_CHECKING:
    from ._url import SentinelSettings

_POLL_INTERVAL = 1.0  # seconds
_GRACE = 0.2  # seconds to wait for the other Sentinels after the first reply
_OPERATION = "the Sentinel lookup"


class PrimaryLocator:
    """Asks all Sentinels for the primary and trusts the one with the highest configuration epoch.

    It also polls, because after SENTINEL FAILOVER the old primary accepts writes for several more seconds and then
    discards them. No error tells its clients to leave.
    """

    def __init__(self, url: RedisUrl, settings: SentinelSettings) -> None:
        self.primary: Endpoint | None = None
        self._epoch = 0
        self._url = url
        self._service = settings.service
        self._pools = [
            ConnectionPool(RedisUrl(endpoint, 0, url.tls, settings.credentials, url.timeout))
            for endpoint in settings.endpoints
        ]
        self._wanted = trio.Event()
        self._next_lookup = trio.Event()
        self._error: LeasesError | None = None
        self._scope = trio.CancelScope()
        self._log = RateLimitedLog("tenure.leases.payload", store=url.uid)

    async def run(self) -> None:
        """Look up the primary periodically and on demand, until canceled or closed."""
        with self._scope:
            async with trio.open_nursery() as nursery:
                for pool in self._pools:
                    nursery.start_soon(pool.run)
                while True:
                    with trio.move_on_after(_POLL_INTERVAL):
                        await self._wanted.wait()
                    done, self._next_lookup, self._wanted = self._next_lookup, trio.Event(), trio.Event()
                    try:
                        await self._look_up()
                    finally:
                        done.set()

    def close(self) -> None:
        """Stop polling, close the connections to the Sentinels and wake all waiters."""
        self._scope.cancel()
        self._next_lookup.set()

    async def refresh(self) -> Endpoint:
        """The primary, according to a lookup that starts after this call. Concurrent callers share the lookup.

        While no Sentinel replies, immediately returns the last known primary. Raises ConnectFailed if there is none.
        """
        if self._error is None or self.primary is None:
            self._wanted.set()
            await self._next_lookup.wait()
        if self.primary is None:
            raise RedisConnectFailed from self._error
        return self.primary

    async def _look_up(self) -> None:
        found: list[tuple[int, Endpoint]] = []
        errors: list[LeasesError] = []

        async def ask(pool: ConnectionPool) -> None:
            try:
                found.append(await self._query(pool))
            except LeasesError as error:
                errors.append(error)
            else:
                scope.deadline = min(scope.deadline, trio.current_time() + _GRACE)

        with trio.move_on_after(self._url.timeout / 2) as scope:
            async with trio.open_nursery() as nursery:
                for pool in self._pools:
                    nursery.start_soon(ask, pool)
        if found:
            if len(found) < len(self._pools) and self.primary is not None:
                # Never go back to an older epoch, unless every Sentinel reports one because they were rebuilt.
                found.append((self._epoch, self.primary))
            self._epoch, primary = max(found, key=lambda reply: (reply[0], reply[1] == self.primary))
            if self.primary not in (None, primary):
                self._log.warning(
                    f"failover {primary}", "Redis %r failed over from %s to %s", self._service, self.primary, primary
                )
            self.primary, self._error = primary, None
            return
        # A configuration error is more useful to report than a Sentinel that is down.
        endpoints = tuple(str(pool.url.endpoint) for pool in self._pools)
        unavailable = StoreUnavailable(self._url.uid, _OPERATION, "no Sentinel replied", endpoints)
        self._error = next((error for error in errors if not isinstance(error, StoreUnavailable)), unavailable)
        if self.primary is not None:
            self._log.warning("sentinel", "Using the last known Redis primary %s: %s", self.primary, self._error)

    async def _query(self, pool: ConnectionPool) -> tuple[int, Endpoint]:
        """Return one Sentinel's configuration epoch and primary."""
        url, name = pool.url, self._service.encode()
        try:
            # During a failover, only the second command reports the promoted replica.
            commands = (b"SENTINEL", b"MASTER", name), (b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", name)
            state, (host, port) = await pool.execute(commands, idempotent=True)
            return int(state[b"config-epoch"]), Endpoint(host.decode(), int(port), url.endpoint.tls)
        except RedisConnectFailed as error:
            raise connect_error(url, _OPERATION, error) from error.__cause__
        except CommandUnconfirmed as error:
            raise StoreUnavailable(url.uid, _OPERATION, str(error)) from error
        except (UnknownCommandError, TypeError, ValueError, KeyError) as error:
            raise NotAStore(str(url.endpoint), "the server is not a Sentinel") from error
        except RedisError as error:
            if "No such master" in str(error):
                raise NotAStore(str(url.endpoint), f"the Sentinel does not monitor {self._service!r}") from error
            raise reply_error(url, _OPERATION, error) from error
