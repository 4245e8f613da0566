"""The lease manager, which renews leases while this process holds handles to them.

Registration verifies a lease with an initial renewal, the probe.
"""

from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from random import Random
from typing import final

import trio

from leases._errors import (
    PERMANENT_ERRORS,
    LeaseContractViolation,
    LeaseExists,
    LeaseNotFound,
    ManagerClosed,
    OutcomeUnknown,
    StoreError,
    StoreFull,
    StoreUnavailable,
)
from leases._store._validation import check_lease_id, check_ttl
from lifecycle._metrics._discovery import observed
from lifecycle._util._durations import to_whole_seconds
from lifecycle._util._environment import id_random, new_random
lazy from leases._store._protocol import LeaseBackend, LeaseStore
lazy from leases._store._values import LeaseGrant

from ._cleanup import CleanupQueue
from ._handle import LeaseHandle
from ._log import KeepaliveLog
from ._loop import LeaseClock, RenewalLoop
from ._registry import Registry
from ._settings import KeepaliveSettings, RenewalTiming
from ._suspend_clock import SuspendMeter
lazy from ._registry_entry import HandleState, LeaseEntry, LossReason
lazy from ._snapshot import LeaseManagerSnapshot

MAX_ID_ATTEMPTS = 3
PROBE_ATTEMPTS = 3
PROBE_TIMEOUT = 10.0  # Seconds for all those attempts, capped at half the TTL.
START_TIMEOUT = 1.0  # Seconds for which `grant` and `register` wait for `run` to start.


@final
class LeaseManager:
    """A service that renews each lease for as long as a handle to it exists.

    A lease is identified by its backend's UID and its ID, and is renewed every third of its TTL regardless of the
    number of handles. Leases that are due on the same backend share a request. A slow or failing backend does not delay
    the others, within `KeepaliveSettings.concurrency`.

    `run` can be restarted after a failure or cancellation. It resumes renewals and reports any losses immediately.
    While it is not running, only `handle.check()` detects a loss. Call `close()` to shut down permanently. Use the
    manager only from the Trio thread; handles may be dropped in any thread.

    Args:
        settings: Renewal timing and limits.
        name: The name in logs, errors and metrics.
        seed: Random seed for jitter and lease IDs.
        suspended: Returns the seconds that the machine has been suspended, which Trio's clock omits.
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
        self._random = id_random() if seed is None else Random(seed)
        self._clock = LeaseClock(SuspendMeter() if suspended is None else suspended)
        self._log = KeepaliveLog(name)
        jitter = new_random(seed)
        self._registry = Registry(self.settings, jitter, name=name, on_lost=self._lost)
        self._token: trio.lowlevel.TrioToken | None = None
        self._probes = LeaseProber(self._registry.timing, self._clock)
        self._keepalive = RenewalLoop(self._registry, self._clock, self._log, look_every=self.settings.look_every)
        self.leftovers: CleanupQueue = CleanupQueue()
        """Pending cleanups, including those of claims and memberships that use this manager."""
        self._started = trio.Event()
        self._closed = False

    def __repr__(self) -> str:
        state = "closed" if self._closed else "running" if self.running else "not running"
        return f"<LeaseManager {self.name} {state}, {len(self._registry)} leases>"

    @property
    def running(self) -> bool:
        """Whether `run` is active."""
        return self._started.is_set()

    async def run(self) -> None:
        """Renew leases and report losses until cancelled. Cancellation also cancels requests in flight.

        Raises `ManagerClosed`, or `LeaseContractViolation` if it is already running.
        """
        if self._closed:
            raise ManagerClosed(self.name)
        if self.running:
            raise LeaseContractViolation(
                f"Lease manager {self.name!r} is already running. Call run() from one task only."
            )
        self._token = trio.lowlevel.current_trio_token()
        self._started.set()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.leftovers.run)
                with observed("leases", self):
                    await self._keepalive.run()
        finally:
            self._started = trio.Event()

    def close(self) -> None:
        """Reject new registrations and mark all leases as lost with reason *unkept*.

        This is idempotent. Nothing is revoked: the leases expire after their TTL.
        """
        self._closed = True
        self._registry.lose_all("unkept")

    async def register(
        self,
        lease_id: int,
        ttl: int | timedelta,
        backend: LeaseBackend,
        *,
        probe: bool = True,
        since: float | None = None,
        label: str = "",
    ) -> LeaseHandle:
        """Return a handle that keeps an existing lease alive. This is a checkpoint.

        Args:
            lease_id: The lease's ID.
            ttl: The TTL that it was granted with, in seconds.
            backend: The store that holds it.
            probe: Verify the lease by renewing it first, with up to three attempts within half the TTL and ten seconds.
                This is skipped if the latest renewal through this backend object succeeded.
            since: Without `probe`, the Trio time of the grant or last renewal. The default is now.
            label: A name for errors, logs and snapshots.

        Raises `TtlMismatch`, `LeaseNotFound`, `StoreUnavailable`, a permanent backend error, `ManagerClosed`,
        `LeaseContractViolation` for an invalid argument or if the manager is not running, or `LeasesError` at
        `max_handles`. After an error or cancellation, nothing is registered.
        """
        ttl = to_whole_seconds(ttl)
        check_lease_id(lease_id)
        check_ttl(ttl, backend.limits)
        self._registry.admit(backend.uid, lease_id, ttl)
        await self._wait_running()
        if probe:
            return await self._probe_and_add(lease_id, ttl, backend, label)
        now = self._clock()
        sent_at = now if since is None else min(now, since + self._clock.suspended())
        return self._add_handle(lease_id, ttl, backend, label, sent_at, float(ttl), proven=False)

    async def grant(self, store: LeaseStore, ttl: int | timedelta, *, label: str = "") -> LeaseHandle:
        """Create a lease of `ttl` seconds and return a handle that keeps it alive.

        The store may grant a longer TTL, which the handle reports. The TTL counts from when the request was sent.
        Raises `ManagerClosed`, `LeaseContractViolation` for an invalid TTL or if the manager is not running,
        `LeasesError` at `max_handles`, or a store error such as `StoreFull` or `OutcomeUnknown`.

        This is a checkpoint. If the call is cancelled, or the reply is lost or too late, the lease is revoked in the
        background or else expires.
        """
        ttl = to_whole_seconds(ttl)
        check_ttl(ttl, store.limits)
        await self._wait_running()
        self._registry.admit(store.uid, 0, ttl)
        sent_at = self._clock()
        grant = await self._grant_with_random_id(store, ttl)
        now = self._clock()
        if now >= sent_at + grant.ttl - self._registry.timing.margin(grant.ttl) or self._closed:
            self.leftovers.revoke(store, grant.id)
            raise StoreUnavailable(store.uid, "grant", "the reply arrived too late to use the lease; revoking it")
        try:
            return self._add_handle(grant.id, grant.ttl, store, label, sent_at, float(grant.ttl))
        except BaseException:
            self.leftovers.revoke(store, grant.id)
            raise

    def snapshot(self, *, most: int = 1000) -> LeaseManagerSnapshot:
        """Return statistics and up to `most` leases, nearest deadline first."""
        return self._registry.snapshot(self._clock(), running=self.running, most=most)

    # Registration

    async def _wait_running(self) -> None:
        """Wait briefly for `run`, which may be starting or restarting. Always a checkpoint."""
        if not self._closed and not self.running:
            with trio.move_on_after(START_TIMEOUT):
                await self._started.wait()
        else:
            await trio.lowlevel.checkpoint()
        if self._closed:
            raise ManagerClosed(self.name)
        if not self.running:
            raise LeaseContractViolation(
                f"Lease manager {self.name!r} is not running. Use open_leases(), or first start a LeaseKeepalive for "
                "it or its run() method."
            )

    async def _probe_and_add(self, lease_id: int, ttl: int, backend: LeaseBackend, label: str) -> LeaseHandle:
        budget = self._probes.timeout(ttl)
        with trio.move_on_after(budget):
            async with self._probes.exclusive(backend.uid, lease_id):
                if self._registry.is_proven(backend, lease_id, self._clock()):
                    return self._add_handle(lease_id, ttl, backend, label, self._clock(), float(ttl), proven=False)
                self._registry.admit(backend.uid, lease_id, ttl)
                sent_at, answered = await self._probe(lease_id, ttl, backend)
                return self._add_handle(lease_id, ttl, backend, label, sent_at, answered)
        raise StoreUnavailable(backend.uid, "keep_alive", f"lease {lease_id} was not renewed within {budget:g} s")

    async def _probe(self, lease_id: int, ttl: int, backend: LeaseBackend) -> tuple[float, float]:
        entry = self._registry.find(backend.uid, lease_id)
        sent_at = self._clock()
        try:
            return await self._probes.probe(backend, lease_id, ttl)
        except LeaseNotFound:
            if entry is not None:
                self._registry.gone(entry, sent_at, self._clock())
            raise

    def _add_handle(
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
        handle_state = self._registry.add(
            backend, lease_id, ttl, label=label, sent_at=sent_at, answered=answered, now=self._clock(), proven=proven
        )
        if proven:
            self._log.renewed(backend.uid)
        if len(handle_state.entry.contributions) == 1:
            handle_state.entry.task_name = trio.lowlevel.current_task().name
            self._keepalive.wake()  # The new lease may be due before the next wake-up.
        return LeaseHandle(handle_state, self._registry, self._clock, self._release)

    async def _grant_with_random_id(self, store: LeaseStore, ttl: int) -> LeaseGrant:
        for attempt in range(1, MAX_ID_ATTEMPTS + 1):
            lease_id = self._random.getrandbits(62) + 1
            try:
                return await store.grant(ttl, lease_id=lease_id)
            except LeaseExists:
                if attempt == MAX_ID_ATTEMPTS:
                    raise
            except OutcomeUnknown, StoreFull, trio.Cancelled:
                self.leftovers.revoke(store, lease_id)
                raise
        raise AssertionError("unreachable: the last attempt returns or raises")

    def _release(self, handle_state: HandleState) -> None:
        """Release a handle from any thread or finalizer, without I/O, and schedule its removal in the Trio thread."""
        self._registry.release(handle_state)
        if self._token is not None:
            with suppress(trio.RunFinishedError):  # The run is over, so renewals have already stopped.
                self._token.run_sync_soon(self._registry.collect, idempotent=True)

    def _lost(self, entry: LeaseEntry, reason: LossReason) -> None:
        self._log.lost(entry, reason, self._clock() - entry.sent_at)


@final
class LeaseProber:
    """A manager's probes, serialized per lease so that concurrent registrations need only one."""

    def __init__(self, timing: RenewalTiming, clock: LeaseClock) -> None:
        self._timing = timing
        self._clock = clock
        self._in_flight: dict[tuple[str, int], trio.Event] = {}

    def timeout(self, ttl: int) -> float:
        """Return the registration timeout in seconds."""
        return min(ttl / 2, PROBE_TIMEOUT)

    @asynccontextmanager
    async def exclusive(self, uid: str, lease_id: int) -> AsyncGenerator[None]:
        """Wait until no other task is probing the lease.

        All waiters wake together, since after a successful probe none of them needs another. A lock would admit one
        per event loop iteration, and in a busy program the last ones would time out.
        """
        key = (uid, lease_id)
        while key in self._in_flight:
            await self._in_flight[key].wait()
        self._in_flight[key] = trio.Event()
        try:
            yield
        finally:
            self._in_flight.pop(key).set()

    async def probe(self, backend: LeaseBackend, lease_id: int, ttl: int) -> tuple[float, float]:
        """Renew a lease and return the send time and the reported TTL.

        Raises `LeaseNotFound`, a permanent store error, or `StoreUnavailable` after all attempts fail.
        """
        last: StoreError = StoreUnavailable(backend.uid, "keep_alive", "timed out before the first attempt")
        limit = min(self._timing.limit(ttl), self.timeout(ttl) / PROBE_ATTEMPTS)
        for attempt in range(1, PROBE_ATTEMPTS + 1):
            if attempt > 1:
                await trio.sleep(self._timing.retry(attempt - 1, ttl))
            sent_at = self._clock()
            last = StoreUnavailable(backend.uid, "keep_alive", f"no reply for lease {lease_id} within {limit:g} s")
            try:
                with trio.move_on_after(limit):
                    answered = (await backend.keep_alive([lease_id])).get(lease_id)
                    if answered is not None and answered > 0:
                        return sent_at, answered
                    if answered is not None and answered <= 0:
                        raise LeaseNotFound(backend.uid, lease_id)
            except (LeaseNotFound, *PERMANENT_ERRORS):
                raise
            except StoreError as error:
                last = error
        problem = f"lease {lease_id} could not be renewed in {PROBE_ATTEMPTS} attempts"
        raise StoreUnavailable(backend.uid, "keep_alive", problem) from last
