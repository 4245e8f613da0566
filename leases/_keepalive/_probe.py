"""The initial renewal that verifies a lease during registration."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, final

import trio

from leases._errors import (
    CertificateRefused,
    LeaseNotFound,
    LoginRefused,
    NotAStore,
    PermissionRefused,
    StoreError,
    StoreUnavailable,
)

if TYPE_CHECKING:
    from leases._store._protocol import LeaseBackend

    from ._loop import LeaseClock
    from ._settings import KeepaliveSettings
    from ._timing import RenewalTiming

PERMANENT_ERRORS = (CertificateRefused, LoginRefused, NotAStore, PermissionRefused)
"""Store errors that are not retried."""


@final
class LeaseProber:
    """A manager's probes, serialized per lease so that concurrent registrations need only one."""

    __slots__ = ("_clock", "_in_flight", "_settings", "_timing")

    def __init__(self, settings: KeepaliveSettings, timing: RenewalTiming, clock: LeaseClock) -> None:
        self._settings = settings
        self._timing = timing
        self._clock = clock
        self._in_flight: dict[tuple[str, int], trio.Event] = {}

    def timeout(self, ttl: int) -> float:
        """Return the registration timeout in seconds."""
        return min(ttl / 2, self._settings.probe_within)

    @asynccontextmanager
    async def exclusive(self, uid: str, lease_id: int) -> AsyncGenerator[None, None]:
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

        Raises LeaseNotFound, a permanent store error, or StoreUnavailable after all attempts fail.
        """
        last: StoreError = StoreUnavailable(backend.uid, "keep_alive", "timed out before the first attempt")
        limit = min(self._timing.limit(ttl), self.timeout(ttl) / self._settings.probe_attempts)
        for attempt in range(1, self._settings.probe_attempts + 1):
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
        problem = f"lease {lease_id} could not be renewed in {self._settings.probe_attempts} attempts"
        raise StoreUnavailable(backend.uid, "keep_alive", problem) from last
