"""Expire leases, compact the history and delete orphaned payloads. Every client does this; the server has no task."""

import time
from math import inf
from typing import Final, final

import trio

from leases._sql.postgres._binary import bigint, bigint_array, boolean, double
from lifecycle._util._rate_limited_log import RateLimitedLog

from .._errors import LeasesError
from . import _routines
from ._hints import ANY_KEY
lazy from ._session import Session, Status
lazy from ._watch import Follower

CHECK_INTERVAL: Final = 2.0
COLLECT_INTERVAL: Final = 60.0
"""Seconds between checks of the store, and between searches for the payloads that other clients left behind."""

MAX_CLOCK_STEP: Final = 1.0
"""Seconds by which the server's clock can jump against this machine's before all leases are restarted."""

KEYS_PER_EXTRA_SECOND: Final = 5000
"""A revocation is atomic, so its timeout grows with its keys."""

_COMPACT_ABOVE: Final = _routines.HISTORY_BYTES * 21 // 20
_COLLECT_BYTES: Final = 64 * 1024**2


@final
class Maintenance:
    def __init__(self, session: Session, follower: Follower) -> None:
        self._session = session
        self._follower = follower
        self._log = RateLimitedLog("tenure.leases.postgres", store=session.uid)
        self._offset = -inf, inf  # bounds of the server's clock minus the monotonic clock
        self._cleanup = trio.Event()
        self._wants_compaction = False
        self._collect_at = trio.current_time() + CHECK_INTERVAL

    async def check(self) -> float:
        """Expire the leases that are due, and return the seconds until the next check."""
        sent = time.monotonic()
        status = await self._session.status()
        await self._check_clock(status, sent)
        self._follower.on_status(status)
        self._wants_compaction = status.history > _COMPACT_ABOVE
        if self._wants_compaction or trio.current_time() >= self._collect_at:
            self._cleanup.set()
        if status.next_expiry > status.now:
            return min(CHECK_INTERVAL, status.next_expiry - status.now + 0.005)
        await self.revoke("expire", 0, status.now)
        return 0.0

    async def revoke(self, operation: str, lease_id: int, due: float) -> bool:
        """Revoke a lease, or with 0 some whose deadline is not after `due`. Return whether there was any."""
        session = self._session
        reply = await session.read(operation, _routines.REVOCABLE, bigint(lease_id), double(due))
        keys: dict[int, int] = {}
        while reply:
            found = reply.number()
            keys[found] = reply.number()
        if not keys:
            return False
        extra_time = sum(keys.values()) / KEYS_PER_EXTRA_SECOND
        reply = await session.notifier.write(
            lambda: session.write(operation, _routines.REVOKE, bigint_array(keys), double(due), extra_time=extra_time),
            lambda: session.write_script(operation, _routines.revoke_without_hint(keys, due), extra_time=extra_time),
        )
        count, revision = reply.number(), reply.number()
        session.note(revision)
        self._follower.on_commit(revision, [ANY_KEY])
        self._collect_at = -inf
        return count > 0

    async def compact(self, revision: int) -> tuple[int, int]:
        """Compact to a revision, or with 0 to the history limit. Return the oldest revision before and after."""
        first = None
        while reply := await self._session.write("compact", _routines.COMPACT, bigint(revision), kind="bulk"):
            before, after = reply.number(), reply.number()
            first = before if first is None else first
            # Each new write makes a little more history old enough, so a busy store would never finish.
            if after in (before, revision) or not (revision or (await self._session.status()).history > _COMPACT_ABOVE):
                return first, after
        return 0, 0  # Another client is compacting.

    async def run(self) -> None:
        """Check the store until cancelled."""
        delay = CHECK_INTERVAL
        while True:
            await trio.sleep(delay)
            try:
                delay = await self.check()
                self._log.recovery.succeeded("check", "Can check for expired leases again")
            except LeasesError as error:
                self._follower.on_status(None)
                text = "Cannot check for expired leases; retrying: %s"
                self._log.warning(type(error).__name__, text, error, failing="check")
                delay = CHECK_INTERVAL

    async def clean_up(self) -> None:
        """Delete old data until cancelled. It has a task of its own so that it never delays an expiry."""
        while True:
            await self._cleanup.wait()
            self._cleanup = trio.Event()
            try:
                if self._wants_compaction:
                    await self.compact(0)
                if trio.current_time() >= self._collect_at:
                    self._collect_at = trio.current_time() + COLLECT_INTERVAL
                    call = "collect", _routines.COLLECT_PAYLOADS, bigint(_COLLECT_BYTES)
                    while (await self._session.write(*call, kind="bulk")).number():
                        pass
            except LeasesError as error:
                self._log.warning("cleanup", "Cannot delete old data; retrying: %s", error, failing="cleanup")
            else:
                self._log.recovery.succeeded("cleanup", "Can delete old data again")

    async def _check_clock(self, status: Status, sent: float) -> None:
        """Give all leases a full TTL if the server's clock has jumped, which would expire them early or late."""
        (low, high), offset = self._offset, (status.now - time.monotonic(), status.now - sent)
        if (step := max(offset[0] - high, low - offset[1])) > MAX_CLOCK_STEP:
            await self._session.write("restart leases", _routines.CONFIRM, boolean(True))
            text = "The clock of %s jumped by about %.0f s, or this machine was suspended. All leases have a full TTL."
            self._log.warning("clock", text, self._session.uid, step)
        self._offset = offset
