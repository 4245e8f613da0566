"""Delete old jobs, and vacuum their table.

Each job leaves two or three dead rows. Autovacuum looks once a minute, so at thousands of jobs a second
it would let the table grow to several times the size that it needs.
"""

from math import inf
from struct import Struct
from typing import Final, final

import trio

from leases import LeasesError
from leases._sql.postgres._binary import bigint, decode_rows, double
from lifecycle._util._rate_limited_log import RateLimitedLog
lazy from leases.postgres._session import Session

from .. import _values
from .._values import Cleanup
from ._admin_routines import CLEAN_UP
lazy from ._store import PostgresJobs

STEP: Final = 10_000
"""The most succeeded jobs that one call deletes, and the most failed ones of a queue."""

MIN_CHANGES: Final = 50_000
"""The updates and deletions between two vacuums. A vacuum reads all indexes, so a large table waits for more."""

_PAUSE_PER_ENTRY: Final = 2e-4
_MAX_PAUSE: Final = 60.0
"""Seconds until the succeeded jobs are counted again, if that has read more than `STEP` index entries."""

_VACUUM_TIME: Final = 600.0

_REPLY: Final = Struct("!ddqq?")

# The server counts the vacuums of all processes. The dead rows stay many while a snapshot is open, and a vacuum is then
# in vain, so the next one waits for as many changes.
_STATISTICS: Final = """SELECT pg_stat_get_tuples_updated(oid) + pg_stat_get_tuples_deleted(oid),
        pg_stat_get_dead_tuples(oid), pg_stat_get_live_tuples(oid),
        pg_stat_get_vacuum_count(oid) + pg_stat_get_autovacuum_count(oid)
    FROM pg_class WHERE oid = 'tenure_jobs'::regclass AND pg_has_role(relowner, 'USAGE')"""


@final
class Cleaner:
    """Implements `JobStore.clean_up`. It blocks no other statement, and leaves connections for a worker's calls."""

    def __init__(self, jobs: PostgresJobs, session: Session) -> None:
        self._jobs = jobs
        self._pool = session.pool
        self._count_at = -inf
        self._surplus: tuple[float, float] = 0.0, 0.0  # the times of the succeeded jobs that can go when old enough
        self._has_more = False
        self._vacuums = 0
        self._changes = 0  # of the table, at the last look before its last vacuum
        self._seen: int | None = None  # the same at the last look
        self._log = RateLimitedLog("tenure.leases.postgres", store=session.uid)

    async def clean_up(self) -> Cleanup:
        must_count = not self._has_more and trio.current_time() >= self._count_at
        times = (None, None) if must_count else map(double, self._surplus)
        limits = double(_values.KEEP_FINISHED), double(_values.MIN_KEEP_FINISHED), bigint(_values.MAX_FINISHED)
        reply = await self._jobs.write("clean up", CLEAN_UP, *times, *limits, bigint(STEP), kind="bulk")
        oldest, cutoff, visited, deleted, has_others = reply.fields(_REPLY)
        if visited > STEP:
            self._count_at = trio.current_time() + min(visited * _PAUSE_PER_ENTRY, _MAX_PAUSE)
        self._surplus, self._has_more = (oldest, cutoff), deleted == STEP
        cleanup = Cleanup(reply.numbers_by_text(), deleted == STEP or has_others)
        if not cleanup.dropped:  # A cancellation during the vacuum would lose that report.
            try:
                await self._vacuum_if_due()
            except LeasesError as error:
                self._log.warning("vacuum", "Cannot vacuum tenure_jobs, so it waits for autovacuum: %s", error)
        return cleanup

    async def _vacuum_if_due(self) -> None:
        """Only the table's owner can."""
        run = self._pool.run
        for changes, dead, live, vacuums in decode_rows(await run("vacuum", _STATISTICS, (), kind="bulk")):
            before, self._seen = min(self._seen or changes, changes), changes
            if vacuums != self._vacuums or changes < self._changes:
                self._vacuums, self._changes = vacuums, before
            elif changes - self._changes >= max(MIN_CHANGES, live // 8, dead // 2):
                self._vacuums, self._changes = vacuums + 1, changes
                await run("vacuum", "VACUUM (SKIP_LOCKED) tenure_jobs", None, kind="bulk", extra_time=_VACUUM_TIME)
