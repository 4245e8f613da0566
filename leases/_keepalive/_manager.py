"""The lease manager: keeps leases alive while somebody in this process holds them."""

from __future__ import annotations

from random import Random, SystemRandom
from typing import TYPE_CHECKING, final

import trio

from leases._errors import (
    LeaseExists,
    LeaseNotFound,
    ManagerAlreadyRunning,
    ManagerClosed,
    ManagerNotRunning,
    OutcomeUnknown,
    StoreFull,
    StoreUnavailable,
)
from leases._store._validation import check_lease_id, check_ttl
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._cleanup import CleanupQueue
from ._handle import LeaseHandle
from ._loop import Keepalive, LeaseClock
from ._probe import Probes
from ._registry import Registry
from ._releases import Releases
from ._settings import KeepaliveSettings
from ._suspend_clock import SuspendMeter

if TYPE_CHECKING:
    from collections.abc import Callable

    from leases._store._protocol import LeaseBackend, LeaseStore
    from leases._store._values import LeaseGrant

    from ._registry_entry import LeaseEntry, LossReason
    from ._snapshot import LeaseManagerSnapshot

MOST_ID_TRIES = 3


@final
class LeaseManager:
    """Keeps leases alive while `run` runs: each exactly as long as there is a handle of it.

    A lease is one entry, by the uid of its backend and its id, however many handles it has, and so it is renewed once
    each third of its TTL. All leases of one backend that are due share a call. One manager may serve any number of
    backends; one that hangs or fails delays no lease of another, while `KeepaliveSettings.concurrency` leaves room.

    `run` may be cancelled, or fail, and be run again, as a supervised actor is: then it goes on with what is
    registered, and announces at once what was lost in between. While it does not run nothing is renewed, and losses are
    announced only by `handle.check()`. Whoever ends it for good calls `close()`.

    All of it is for one thread, that of the Trio program; handles may be dropped anywhere. `seed` makes the jitter and
    the ids of granted leases repeatable. `suspended` tells the seconds for which the machine was suspended, which
    Trio's clock does not count and the store does.
    """

    def __init__(
        self,
        *,
        settings: KeepaliveSettings | None = None,
        name: str = "leases",
        seed: int | None = None,
        suspended: Callable[[], float] | None = None,
    ) -> None:
        self.name: str = name
        self.settings: KeepaliveSettings = KeepaliveSettings() if settings is None else settings
        self._random = SystemRandom() if seed is None else Random(seed)
        self._clock = LeaseClock(SuspendMeter() if suspended is None else suspended)
        self._log = RateLimitedLog("tenure.leases.keepalive", manager=name)
        jitter = Random(seed)
        self._registry = Registry(self.settings, jitter, name=name, on_lost=self._lost)
        self._releases = Releases(self._registry, self._registry.collect)
        self._probes = Probes(self.settings, self._registry.pace, self._clock)
        self._keepalive = Keepalive(self._registry, self._clock, self._log, look_every=self.settings.look_every)
        self.leftovers: CleanupQueue = CleanupQueue()
        """What is to be taken back, also of the claims and members that use this manager."""
        self._started = trio.Event()
        self._closed = False

    def __repr__(self) -> str:
        state = "closed" if self._closed else "running" if self.running else "not running"
        return f"<LeaseManager {self.name} {state}, {len(self._registry)} leases>"

    @property
    def running(self) -> bool:
        """Whether `run` runs, and so leases are renewed."""
        return self._started.is_set()

    async def run(self) -> None:
        """Renew leases and announce losses. Runs until it is cancelled, which ends calls in flight at once.

        Raises ManagerAlreadyRunning, and ManagerClosed after `close`.
        """
        if self._closed:
            raise ManagerClosed(self.name)
        if self.running:
            raise ManagerAlreadyRunning(self.name)
        self._releases.attach()
        self._started.set()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.leftovers.run)
                await self._keepalive.run()
        finally:
            self._started = trio.Event()

    def close(self) -> None:
        """The end, for those who will not run it again: the leases of all handles are lost, with reason *unkept*, and
        nothing can be registered any more. Sync, may be repeated. It revokes nothing: leases end by their TTL."""
        self._closed = True
        self._registry.lose_all("unkept")

    async def register(
        self,
        lease_id: int,
        ttl: int,
        backend: LeaseBackend,
        *,
        probe: bool = True,
        since: float | None = None,
        label: str = "",
    ) -> LeaseHandle:
        """Contribute to keeping a lease alive that was granted with this TTL, in seconds. Keep the handle.

        The lease is renewed once before this returns, in up to three tries within half of the TTL and ten seconds: then
        it is known to live. That is left out if this backend object renewed it at the last try. Without `probe` there
        is no call, for leases that are known to be fresh: granted, or renewed, at the time `since` on Trio's clock, or
        just now.

        Raises TtlMismatch if the lease is registered with another TTL, TtlRefused, ArgumentRefused, LeaseNotFound,
        StoreUnavailable, or what the backend raises if it can never be asked; ManagerNotRunning, ManagerClosed,
        HandlesExhausted. Then nothing was registered. A checkpoint; cancelled, it registers nothing.
        """
        check_lease_id(lease_id)
        check_ttl(ttl, backend.limits)
        self._registry.admit(backend.uid, lease_id, ttl)
        await self._running()
        if probe:
            return await self._probed(lease_id, ttl, backend, label)
        now = self._clock()
        sent_at = now if since is None else min(now, since + self._clock.suspended())
        return self._added(lease_id, ttl, backend, label, sent_at, float(ttl), proven=False)

    async def grant(self, store: LeaseStore, ttl: int, *, label: str = "") -> LeaseHandle:
        """A new lease, kept alive from now on. Its time counts from before the grant was sent.

        The TTL of the handle is the one that the store granted, which may be more. Raises TtlRefused, StoreFull, and
        what else the store raises; OutcomeUnknown if it is unknown whether the lease was granted, ManagerNotRunning,
        ManagerClosed, HandlesExhausted. A checkpoint. A grant that was cancelled, or whose outcome is unknown, or that
        came too late, is revoked, by `run`; if that fails too it ends by its TTL.
        """
        check_ttl(ttl, store.limits)
        await self._running()
        self._registry.admit(store.uid, 0, ttl)
        sent_at = self._clock()
        grant = await self._granted(store, ttl)
        now = self._clock()
        if now >= sent_at + grant.ttl - self._registry.pace.margin(grant.ttl) or self._closed:
            self.leftovers.revoke(store, grant.id)
            raise StoreUnavailable(store.uid, "grant", "the reply arrived too late to use the lease; revoking it")
        try:
            return self._added(grant.id, grant.ttl, store, label, sent_at, float(grant.ttl))
        except BaseException:
            self.leftovers.revoke(store, grant.id)
            raise

    def snapshot(self, *, most: int = 1000) -> LeaseManagerSnapshot:
        """What is kept alive, for people and tests: at most so many leases, those with the nearest deadline first."""
        return self._registry.snapshot(self._clock(), running=self.running, most=most)

    # -- registration

    async def _running(self) -> None:
        """A checkpoint. `run` may have been started and not had its first turn, or be about to be run again."""
        if not self._closed and not self.running:
            with trio.move_on_after(self.settings.start_within):
                await self._started.wait()
        else:
            await trio.lowlevel.checkpoint()
        if self._closed:
            raise ManagerClosed(self.name)
        if not self.running:
            raise ManagerNotRunning(self.name)

    async def _probed(self, lease_id: int, ttl: int, backend: LeaseBackend, label: str) -> LeaseHandle:
        budget = self._probes.budget(ttl)
        with trio.move_on_after(budget):
            async with self._probes.turn(backend.uid, lease_id):
                if self._registry.is_proven(backend, lease_id, self._clock()):
                    return self._added(lease_id, ttl, backend, label, self._clock(), float(ttl), proven=False)
                self._registry.admit(backend.uid, lease_id, ttl)
                sent_at, answered = await self._first_answer(lease_id, ttl, backend)
                return self._added(lease_id, ttl, backend, label, sent_at, answered)
        raise StoreUnavailable(backend.uid, "keep_alive", f"lease {lease_id} was not renewed within {budget:g} s")

    async def _first_answer(self, lease_id: int, ttl: int, backend: LeaseBackend) -> tuple[float, float]:
        entry = self._registry.find(backend.uid, lease_id)
        sent_at = self._clock()
        try:
            return await self._probes.probe(backend, lease_id, ttl)
        except LeaseNotFound:
            if entry is not None:
                self._registry.gone(entry, sent_at, self._clock())
            raise

    def _added(
        self,
        lease_id: int,
        ttl: int,
        backend: LeaseBackend,
        label: str,
        sent_at: float,
        answered: float,
        *,
        proven: bool = True,
    ) -> LeaseHandle:
        if self._closed:
            raise ManagerClosed(self.name)
        contribution = self._registry.add(
            backend, lease_id, ttl, label=label, sent_at=sent_at, answered=answered, now=self._clock(), proven=proven
        )
        if len(contribution.entry.contributions) == 1:
            self._keepalive.wake()  # there is a new lease to look after
        return LeaseHandle(contribution, self._registry, self._clock, self._releases.put)

    async def _granted(self, store: LeaseStore, ttl: int) -> LeaseGrant:
        for attempt in range(1, MOST_ID_TRIES + 1):
            lease_id = self._random.getrandbits(62) + 1
            try:
                return await store.grant(ttl, lease_id=lease_id)
            except LeaseExists:
                if attempt == MOST_ID_TRIES:
                    raise
            except (OutcomeUnknown, StoreFull, trio.Cancelled):
                self.leftovers.revoke(store, lease_id)
                raise
        raise AssertionError("unreachable: the last attempt returns or raises")

    def _lost(self, entry: LeaseEntry, reason: LossReason) -> None:
        uid, lease_id, since = entry.line.uid, entry.lease_id, self._clock() - entry.sent_at
        self._log.warning(
            f"{reason} {uid}",
            "Lease %d of %s was lost (%s) %.1f s after its last renewal was sent",
            lease_id, uid, reason, since,
            backend=uid, lease_id=lease_id, reason=reason,
        )  # fmt: skip
