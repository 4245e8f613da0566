"""Finds and follows the Redis primary through Sentinel.

A Sentinel that hangs delays writes once, by half of `timeout`, and is then ignored until it replies. A grant or
revocation that is repeated after a failover succeeds if either attempt took effect.

coredis's `Sentinel` trusts the first reply, so it writes to the old primary if that Sentinel has missed a failover.
"""

import attrs
import trio
from coredis.exceptions import RedisError, UnknownCommandError

from leases._errors import LeasesError, NotAStore, StoreClosed, StoreUnavailable
from leases._net._endpoint import Endpoint
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._errors import CommandUnconfirmed, RedisConnectFailed, connect_error, reply_error
from ._pool import ConnectionPool
from ._url import RedisUrl, SentinelSettings

_POLL_INTERVAL = 1.0  # seconds
_FAILOVER_POLL_INTERVAL = 0.05  # seconds, while a write waits for the result of a failover
_GRACE = 0.2  # seconds to wait for the other Sentinels after the first reply
_OPERATION = "the Sentinel lookup"
_PROMOTED_STATES = (b"reconf_slaves", b"update_config")


@attrs.frozen
class _Report:
    """One Sentinel's view of the service."""

    epoch: int
    primary: Endpoint
    sentinels: int
    """The number of Sentinels that it knows, including itself."""
    is_promoting: bool
    """Whether it leads a failover and does not report the new primary yet. The other Sentinels do not know this."""


class _Sentinel:
    """Queries one Sentinel on demand. Concurrent callers share a query."""

    def __init__(self, url: RedisUrl, service: str) -> None:
        self.pool = ConnectionPool(url)
        self.report: _Report | None = None
        """The result of the latest query, or None if it failed."""
        self.error: LeasesError | None = None
        self.is_hung = False
        """Whether a query has failed slowly since the last reply, so that callers should not wait for the next."""
        self._service = service
        self._wanted = trio.Event()
        self._next_query = trio.Event()

    def request(self) -> trio.Event:
        """Return an event that is set when a query that starts after this call has ended, or the Sentinel hangs."""
        self._wanted.set()
        return self._next_query

    async def run(self) -> None:
        """Serve requests until cancelled."""
        try:
            while True:
                await self._wanted.wait()
                done, self._next_query, self._wanted = self._next_query, trio.Event(), trio.Event()
                try:
                    await self._update()
                finally:
                    done.set()
                if self.is_hung:
                    self._next_query.set()
                    self._next_query = trio.Event()
        finally:
            self._next_query.set()

    async def _update(self) -> None:
        began, report, error = trio.current_time(), None, None
        with trio.move_on_after(self.pool.url.timeout / 2) as scope:
            try:
                report = await self._query()
            except LeasesError as caught:
                error = caught
        is_slow = scope.cancelled_caught or trio.current_time() - began > _GRACE
        self.report, self.error, self.is_hung = report, error, report is None and (self.is_hung or is_slow)

    async def _query(self) -> _Report:
        url, name = self.pool.url, self._service.encode()
        try:
            # During a failover, only the second command reports the promoted replica.
            commands = (b"SENTINEL", b"MASTER", name), (b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", name)
            state, (host, port) = await self.pool.execute(commands, idempotent=True)
            return _Report(
                int(state[b"config-epoch"]),
                Endpoint(host.decode(), int(port), url.endpoint.tls),
                int(state.get(b"num-other-sentinels", 0)) + 1,
                b"failover_in_progress" in state[b"flags"] and state.get(b"failover-state") not in _PROMOTED_STATES,
            )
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


class PrimaryLocator:
    """Asks all Sentinels for the primary and trusts the one with the highest configuration epoch.

    It also polls, because after SENTINEL FAILOVER the old primary accepts writes for several more seconds and then
    discards them. No error tells its clients to leave.
    """

    def __init__(self, url: RedisUrl, settings: SentinelSettings) -> None:
        self.primary: Endpoint | None = None
        self.epoch = 0
        """The configuration epoch of `primary`. Each failover increases it."""
        self._url = url
        self._service = settings.service
        self._sentinels = [
            _Sentinel(RedisUrl(endpoint, 0, url.tls, settings.credentials, url.timeout), settings.service)
            for endpoint in settings.endpoints
        ]
        self._error: LeasesError | None = None
        self._has_warned = False
        self._scope = trio.CancelScope()
        self._log = RateLimitedLog("tenure.leases.payload", store=url.uid)

    async def run(self) -> None:
        """Look up the primary periodically and on demand, until cancelled or closed."""
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    for sentinel in self._sentinels:
                        nursery.start_soon(sentinel.pool.run)
                        nursery.start_soon(sentinel.run)
                    while True:
                        await trio.sleep(_POLL_INTERVAL)
                        await self._look_up()
        finally:
            self.close()

    def close(self) -> None:
        """Stop polling, close the connections to the Sentinels and wake all waiters."""
        self._scope.cancel()

    async def refresh(self) -> Endpoint:
        """Return the primary according to queries that start after this call.

        While no Sentinel replies, this is the last known primary. Raises `RedisConnectFailed` if there is none.
        """
        await self._look_up()
        if self.primary is None:
            raise RedisConnectFailed from self._error
        return self.primary

    async def wait_settled(self) -> None:
        """Refresh `primary` until no Sentinel is promoting a replica. The caller sets the timeout.

        If `epoch` is then unchanged, any later promotion starts after the writes that preceded this call. Only one
        Sentinel may know of a failover, so unlike `refresh`, this waits for slow ones. Raises `StoreClosed`.
        """
        while True:
            for _, done in self._request():
                await done.wait()
            if self._scope.cancel_called:
                raise StoreClosed(self._url.uid)
            self._choose_primary()
            reports = [each.report for each in self._sentinels if each.report is not None]
            self._warn_if_unlisted(max((report.sentinels for report in reports), default=0))
            if not any(report.is_promoting for report in reports):
                return
            await trio.sleep(_FAILOVER_POLL_INTERVAL)

    def _warn_if_unlisted(self, known: int) -> None:
        if known > len(self._sentinels) and not self._has_warned:
            self._has_warned = True
            self._log.warning(
                "unlisted",
                "The URL lists %d of the %d Sentinels of %r. List them all: a failover led by another can lose writes.",
                len(self._sentinels),
                known,
                self._service,
            )

    def _request(self) -> list[tuple[_Sentinel, trio.Event]]:
        """Query all Sentinels, and return those that are worth waiting for."""
        requests = [(sentinel, sentinel.request()) for sentinel in self._sentinels]
        return [(sentinel, done) for sentinel, done in requests if self.primary is None or not sentinel.is_hung]

    async def _look_up(self) -> None:
        async def wait(sentinel: _Sentinel, done: trio.Event) -> None:
            await done.wait()
            if sentinel.report is not None:
                scope.deadline = min(scope.deadline, trio.current_time() + _GRACE)

        with trio.CancelScope() as scope:
            async with trio.open_nursery() as nursery:
                for sentinel, done in self._request():
                    nursery.start_soon(wait, sentinel, done)
        self._choose_primary()

    def _choose_primary(self) -> None:
        found = [(each.report.epoch, each.report.primary) for each in self._sentinels if each.report is not None]
        if found:
            if len(found) < len(self._sentinels) and self.primary is not None:
                # Never go back to an older epoch, unless every Sentinel reports one because they were rebuilt.
                found.append((self.epoch, self.primary))
            self.epoch, primary = max(found, key=lambda reply: (reply[0], reply[1] == self.primary))
            if self.primary not in (None, primary):
                self._log.warning(
                    f"failover {primary}", "Redis %r failed over from %s to %s", self._service, self.primary, primary
                )
            self.primary, self._error = primary, None
            return
        # A configuration error is more useful to report than a Sentinel that is down.
        endpoints = tuple(str(each.pool.url.endpoint) for each in self._sentinels)
        errors = (each.error for each in self._sentinels if not isinstance(each.error, StoreUnavailable | None))
        self._error = next(errors, None) or StoreUnavailable(
            self._url.uid, _OPERATION, "no Sentinel replied", endpoints
        )
        if self.primary is not None:
            self._log.warning("sentinel", "Using the last known Redis primary %s: %s", self.primary, self._error)
