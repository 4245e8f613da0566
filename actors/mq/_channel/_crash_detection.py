"""Detect a crashed consumer before its member lease expires.

On SQLite (`PeerMonitor`), each client holds a file lock, and names it in its members' records. A released lock proves
that the client is gone, so its consumers' member leases are revoked, and its sub-channels can be taken over at once.
Channel, payload and user leases are never revoked.

On a server (`ReadyLease`), each client has one short lease, which holds a ready key for each of its consumers. A silent
client may only be paused, so losing this lease changes routing and nothing else. The keys are in the member lists,
which every member already watches, so producers pay nothing for them.
"""

from collections.abc import AsyncGenerator, Iterable
from contextlib import asynccontextmanager, suppress
from math import inf
from typing import Final

import trio

from leases import (
    Change,
    Compare,
    CompareFailed,
    CoordinationStore,
    KeyValue,
    LeaseNotFound,
    LeasesError,
    PrefixView,
    Put,
    WatchHub,
)
from lifecycle._util._background import running
from lifecycle._util._logs import get_logger
from lifecycle._util._rate_limited_log import RateLimitedLog
lazy from leases._sql.sqlite._presence import PresenceLock

from ._records import MemberRecord, read
from ._retention import revoke_lease
lazy from ._membership import ChannelMembership

PROBE_EVERY: Final = 0.25
"""Seconds between the probes of each peer."""

REMOVE_WITHIN: Final = 1.0
"""Seconds that opening a member list waits for the removal of dead consumers. It then continues in the background."""

_log = get_logger("tenure.mq")

READY_TTL: Final = 5
"""Seconds without a renewal after which a client's consumers get no new messages."""

ANNOUNCE_WITHIN: Final = 1.0
"""Seconds that a new consumer waits for its ready key. It then starts without it."""


class PeerMonitor(WatchHub):
    """A watch hub that also removes dead consumers from the member lists that it watches.

    A *peer* is another client with a consumer in one of those lists. Without peers there is no timer.
    """

    def __init__(self, store: CoordinationStore, lock: PresenceLock) -> None:
        super().__init__(store)
        self.presence_id: str = lock.id
        self._lock: PresenceLock = lock
        self._rosters: dict[PrefixView, None] = {}
        self._rosters_changed: trio.Event = trio.Event()
        self._prober: trio.Lock = trio.Lock()
        self._warnings: RateLimitedLog = RateLimitedLog(_log)

    @asynccontextmanager
    async def view(self, prefix: str) -> AsyncGenerator[PrefixView]:
        """Yield a live view. A member list starts without dead consumers, so that a new member never counts on one."""
        async with super().view(prefix) as view:
            if not prefix.endswith("/roster/"):
                yield view
                return
            with trio.move_on_after(REMOVE_WITHIN):
                if dead := await self.remove_dead(view.items.values()):
                    await view.until(lambda view: not any(item.key in view.items for item in dead))
            view.on_change(self._note_changes)
            self._rosters[view] = None
            self._rosters_changed.set()
            try:
                async with running(self._probe_peers):
                    yield view
            finally:
                del self._rosters[view]
                self._rosters_changed.set()

    async def remove_dead(self, roster: Iterable[KeyValue], *, includes_producers: bool = False) -> list[KeyValue]:
        """Revoke the leases of the dead consumers among these keys, and return their records. Logs store errors."""
        return await self._revoke_dead(self._find_peers(roster, includes_producers=includes_producers))

    def _note_changes(self, changes: tuple[Change, ...], resynced: bool | None) -> None:
        if resynced is not None or any(_is_consumer(change.key) for change in changes):
            self._rosters_changed.set()

    async def _probe_peers(self) -> None:
        """Probe for the whole client. Each member list has such a task, and the next takes over when one closes."""
        async with self._prober:
            while True:
                changed = self._rosters_changed = trio.Event()
                peers = self._find_peers(item for view in self._rosters for item in view.items.values())
                while peers and not changed.is_set():
                    await self._revoke_dead(peers)
                    await trio.sleep(PROBE_EVERY)
                await changed.wait()

    def _find_peers(self, roster: Iterable[KeyValue], *, includes_producers: bool = False) -> dict[str, list[KeyValue]]:
        """Return the records of other clients' consumers, by lock. A record without a lock is left out."""
        peers: dict[str, list[KeyValue]] = {}
        for item in roster:
            is_wanted = _is_consumer(item.key) or (includes_producers and "/roster/producers/" in item.key)
            if is_wanted and item.key.endswith(f"/{item.lease:016x}"):  # bound to its own member lease
                with suppress(LeasesError):  # `ChannelMembers` lists it as damaged
                    presence = read(MemberRecord, self.store.uid, item).presence
                    if self._lock.is_peer(presence):
                        peers.setdefault(presence, []).append(item)
        return peers

    async def _revoke_dead(self, peers: dict[str, list[KeyValue]]) -> list[KeyValue]:
        removed: list[KeyValue] = []

        async def revoke(item: KeyValue) -> None:
            instance = read(MemberRecord, self.store.uid, item).instance
            try:
                if await revoke_lease(self.store, item.lease) and _is_consumer(item.key):
                    message = "Client %s has exited without closing its consumers. Releasing their messages."
                    self._warnings.warning(f"{instance} exited", message, instance)
            except LeasesError as error:
                message = "Cannot remove the consumers of client %s, which has exited; retrying. %s: %s"
                self._warnings.warning(f"{instance} not removed", message, instance, type(error).__name__, error)
            else:
                removed.append(item)

        if dead := [item for presence, items in peers.items() if self._lock.is_released(presence) for item in items]:
            async with trio.open_nursery() as nursery:  # concurrent writes share a commit
                for item in dead:
                    nursery.start_soon(revoke, item)
        return removed


def _is_consumer(key: str) -> bool:
    return key.rpartition("/")[0].endswith(("/roster/consumers", "/roster/readers"))


class ReadyLease:
    """The lease of a client's ready keys. It is granted for the first consumer, and expires after the last.

    The lease manager is not used: it would renew this lease together with the member leases, under the short timeout
    of this one, so a slow store could end memberships.
    """

    def __init__(self, store: CoordinationStore) -> None:
        self._store: CoordinationStore = store
        self._ttl: int = min(max(READY_TTL, store.limits.min_ttl), store.limits.max_ttl)
        self._lease: int = 0
        self._renew_at: float = -inf
        self._granting: trio.Lock = trio.Lock()
        self._renewer: trio.Lock = trio.Lock()

    @asynccontextmanager
    async def announce(self, membership: ChannelMembership, roster: PrefixView) -> AsyncGenerator[None]:
        """Keep a consumer's ready key in its member list during the block. Store errors are logged and retried."""
        key, context = membership.keys.ready(membership.member), membership.context
        retry = membership.retry("mark a consumer as ready")
        is_member = Compare.created_at(membership.key, membership.created)
        written, is_pending = trio.Event(), False

        async def keep_key() -> None:
            nonlocal is_pending
            while True:
                lease, is_pending = await self._current(membership), True
                try:
                    result = await self._store.commit([is_member], [Put(key, b"", lease=lease)])
                except CompareFailed:  # the membership has ended, so the session is about to end too
                    is_pending = False
                    written.set()
                    return
                except LeaseNotFound:
                    if self._lease == lease:
                        self._lease = 0
                    await retry.sleep()
                except LeasesError as error:
                    await retry.wait(error)
                else:
                    is_pending = False
                    written.set()
                    retry.reset()
                    await _wait_deleted(roster, key, result.revision)

        try:
            async with running(keep_key, self._renew):
                # If no owner were ready, producers would write to dead ones too.
                with trio.move_on_after(ANNOUNCE_WITHIN):
                    await written.wait()
                yield
        finally:
            context.manager.leftovers.delete(self._store, Compare.present(key), late=is_pending)

    async def _current(self, membership: ChannelMembership) -> int:
        """Return the lease. If there is none, one caller grants it while the others wait."""
        async with self._granting:
            if not self._lease:
                lease, retry = membership.context.new_lease_id, membership.retry("grant the ready lease")
                self._lease = (await retry.call(lambda: self._store.grant(self._ttl, lease_id=lease()))).id
            return self._lease

    async def _renew(self) -> None:
        """Renew for the whole client. Each consumer has such a task, and the next takes over when one closes."""
        async with self._renewer:
            while True:
                await trio.sleep_until(self._renew_at)
                renew_at = trio.current_time() + self._ttl / 3
                # A failure needs no handling. If the lease expires, `announce` sees its key disappear.
                with trio.move_on_at(renew_at), suppress(LeasesError):
                    if self._lease:
                        await self._store.keep_alive([self._lease])
                self._renew_at = renew_at


async def _wait_deleted(roster: PrefixView, key: str, revision: int) -> None:
    await roster.until(lambda view: view.revision >= revision and key not in view.items)
