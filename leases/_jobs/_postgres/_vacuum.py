"""Vacuum the job table sooner than autovacuum, which looks once a minute and is throttled.

Each job leaves two or three dead rows. At thousands of jobs a second, autovacuum alone lets the table grow to several
times the size that it needs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from leases._errors import LeasesError
from leases.postgres._binary import decode_rows
from lifecycle._util._rate_limited_log import RateLimitedLog

if TYPE_CHECKING:
    from leases.postgres._session import Session

MIN_CHANGES: Final = 100_000
"""The updates and deletions between two vacuums. A vacuum reads all indexes, so a large table waits for more."""

_VACUUM_TIME: Final = 600.0

# The server counts the dead rows, which tells of the vacuums of other processes. That number stays high while a
# snapshot is open, so this process also waits for new changes.
_STATISTICS: Final = """SELECT pg_stat_get_tuples_updated(oid) + pg_stat_get_tuples_deleted(oid),
        pg_stat_get_dead_tuples(oid), pg_stat_get_live_tuples(oid),
        pg_stat_get_vacuum_count(oid) + pg_stat_get_autovacuum_count(oid)
    FROM pg_class WHERE oid = 'tenure_jobs'::regclass AND pg_has_role(relowner, 'USAGE')"""


@final
class Vacuum:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._vacuums = 0
        self._changes = 0
        """The table's changes when this process learned of its last vacuum."""
        self._log = RateLimitedLog("tenure.leases.postgres", store=session.uid)

    async def run_if_due(self) -> None:
        """Vacuum if this role owns the table. It blocks no other statement, and leaves connections for them."""
        run = self._session.pool.run
        try:
            for changes, dead, live, vacuums in decode_rows(await run("vacuum", _STATISTICS, (), kind="bulk")):
                if vacuums != self._vacuums or changes < self._changes:
                    self._vacuums, self._changes = vacuums, changes
                elif changes - self._changes >= max(MIN_CHANGES, live // 4, dead // 2) and dead >= MIN_CHANGES // 4:
                    self._vacuums, self._changes = vacuums + 1, changes
                    await run("vacuum", "VACUUM (SKIP_LOCKED) tenure_jobs", None, kind="bulk", extra_time=_VACUUM_TIME)
        except LeasesError as error:
            self._log.warning("vacuum", "Cannot vacuum tenure_jobs, so it waits for autovacuum: %s", error)
