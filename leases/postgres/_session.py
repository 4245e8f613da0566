"""One store's calls to the database: setup, errors, and recovery from unknown outcomes and restarts."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple, final

import trio

from lifecycle._util._logs import get_logger

from .._errors import (
    Compacted,
    NewerFormat,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    RevisionNotReached,
    ServerError,
    StoreUnavailable,
)
from . import _routines
from ._binary import bigint, boolean, decode_rows
from ._encoding import Reply
from ._notifier import Notifier
from ._pool import ConnectionPool
from ._schema import CREATION, HAS_SCHEMA, MISSING_PRIVILEGES, SELECT_FORMAT, SELECT_SCHEMAS
from ._settings import lock_timeout, script_settings

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from psycopg.pq.abc import PGresult

    from ._pool import CallKind
    from ._url import PostgresUrl

_log = get_logger("tenure.leases.postgres")

SETUP_ADVICE: Final = (
    "no tables were found, so check the search_path, or run `tenure migrate URL` as the schema's owner"
)


class Status(NamedTuple):
    """`history` is in bytes, and times are the server's, in seconds since the epoch."""

    head: int
    epoch: int
    history: int
    now: float
    next_expiry: float
    id: str
    version: str


@final
class Session:
    """Calls the stored routines.

    A write whose wait for a synchronous standby was interrupted is visible although a failover may undo it. A caller
    that finds it by reading would take it for durable. So after an unknown outcome, no call proceeds until another
    write has been confirmed.
    """

    def __init__(self, url: PostgresUrl) -> None:
        self.url: PostgresUrl = url
        self.uid: str = url.uid
        self.pool: ConnectionPool = ConnectionPool(url)
        self.notifier: Notifier = Notifier(url.uid)
        self.id: str = ""
        self._lock_timeout = bigint(lock_timeout(url.timeout))
        self.doubts: int = 0
        """Counts the writes that may be visible without being confirmed."""
        self.check_job_format: Callable[[], Awaitable[object]] | None = None
        """Set once the job tables are open. It is called when a table or a routine is missing."""
        self._resolved = 0
        self._confirming = trio.Lock()
        self._seen: int = 0  # the highest revision in any reply
        self._unverified: int = 0  # the last revision seen before the latest jump
        self._epoch = 0
        self._checked_copy = b""  # from the last check of the lease owners' sequence, or empty if one is due

    async def has_schema(self) -> bool:
        return bool((await self.pool.run("open", HAS_SCHEMA, None)).ntuples)

    async def open(self) -> None:
        """Check the schema, and create it if it is missing."""
        run = self.pool.run
        if not await self.has_schema():
            try:
                await run("create", script_settings(self.url.timeout) + CREATION, None)
            except PermissionRefused as error:
                raise PermissionRefused(self.uid, error.user, f"{error.operation}; {SETUP_ADVICE}") from None
        if missing := [name for (name,) in decode_rows(await run("open", MISSING_PRIVILEGES, ()))]:
            raise PermissionRefused(self.uid, self.url.user, f"open: it needs {'; '.join(missing)}")
        await self._check_format()
        [(schema, first)] = decode_rows(await run("open", SELECT_SCHEMAS, None))
        check_search_path(self.uid, schema, first)
        self.uid = self.url.uid_in(schema)  # A lease manager tells stores apart by it.
        await self._check_owners("open")
        await self.status()
        self.pool.is_open = True

    async def read(self, operation: str, sql: str, *arguments: bytes) -> Reply:
        """Call a routine that only reads."""
        for _ in range(3):
            value = (await self.rows(operation, sql, arguments)).get_value(0, 0)
            if value is not None:
                return Reply(value)
            self.doubts += 1  # The first write after a restart begins a new epoch.
        raise StoreUnavailable(self.uid, operation, "the server keeps changing; check that the address has one primary")

    async def read_at(self, operation: str, revision: int, sql: str, *arguments: bytes) -> Reply:
        """Call a routine that needs the history from `revision`. Raises Compacted or RevisionNotReached."""
        reply = await self.read(operation, sql, *arguments)
        outcome, number = reply.number(), reply.number()
        if outcome == _routines.COMPACTED:
            raise Compacted(self.uid, revision, number)
        if outcome == _routines.NOT_REACHED:
            raise RevisionNotReached(self.uid, revision)
        self.note(number)
        return reply

    async def rows(
        self,
        operation: str,
        sql: str,
        arguments: Sequence[bytes | None],
        kind: CallKind = "ordinary",
        extra_time: float = 0.0,
    ) -> PGresult:
        """Run a query."""
        if self._resolved < self.doubts:
            await self._confirm(operation)
        return await self._run(operation, sql, arguments, False, kind, extra_time)

    async def write(
        self, operation: str, sql: str, *arguments: bytes | None, kind: CallKind = "ordinary", extra_time: float = 0.0
    ) -> Reply:
        """Call a procedure, which commits."""
        result = await self.run_write(operation, sql, (*arguments, self._lock_timeout), kind, extra_time)
        return Reply(result.get_value(0, 0) or b"")

    async def write_script(self, operation: str, script: str, *, extra_time: float) -> Reply:
        """Run statements as one transaction. Their result must be in hexadecimal."""
        result = await self.run_write(
            operation, script_settings(self.url.timeout) + script, None, extra_time=extra_time
        )
        return Reply(bytes.fromhex((result.get_value(0, 0) or b"").decode()))

    async def grant(self, lease_id: int, ttl: int) -> bool:
        """Create a lease, unless its id is in use."""
        arguments = bigint(lease_id), bigint(ttl)
        if checked := self._checked_copy:
            with suppress(ServerError):  # The server has restarted, or the address leads to another database now.
                return bool((await self.write("grant", _routines.GRANT, *arguments, checked)).number())
        checked = await self._check_owners("grant")
        return bool((await self.write("grant", _routines.GRANT, *arguments, checked)).number())

    async def _check_owners(self, operation: str) -> bytes:
        self._checked_copy = await _routines.OWNERS.check(
            self.url, lambda script, extra_time: self._run(operation, script, None, False, extra_time=extra_time)
        )
        return self._checked_copy

    async def run_write(
        self,
        operation: str,
        sql: str,
        arguments: Sequence[bytes | None] | None,
        kind: CallKind = "ordinary",
        extra_time: float = 0.0,
    ) -> PGresult:
        """Run any statement that writes, or a script if `arguments` is None."""
        if self._resolved < self.doubts and kind != "renewal":  # A renewal that succeeds has waited for the standby.
            await self._confirm(operation)
        try:
            return await self._run(operation, sql, arguments, True, kind, extra_time)
        except (OutcomeUnknown, trio.Cancelled):
            self.doubts += kind != "renewal"
            raise

    async def status(self) -> Status:
        """Read the state of the store, and log any loss of revisions that this client has seen."""
        unverified, checked = self._unverified, self._unverified or self._seen
        reply = await self.read("status", _routines.STATUS, bigint(checked))
        head, epoch, history, survived = reply.number(), reply.number(), reply.number(), reply.number()
        now, next_expiry = reply.seconds(), reply.seconds()
        store_id, _, version = reply.rest().partition(" ")
        self.id = store_id  # It changes if the store is replaced.
        if self._epoch not in (0, epoch):
            self._checked_copy = b""  # This spares the next grant an error in the server's log.
        self._epoch = epoch
        if unverified == self._unverified:  # otherwise the reply may be from before the jump
            self._unverified, self._seen = 0, head if head < checked else max(self._seen, head)
            if (survived or head < checked) and self.pool.is_new_loss(epoch):
                text = (
                    "%s has lost committed data: this process saw revision %d, but the store now continues from %d. "
                    "It failed over to a lagging standby, or was restored or replaced. Later messages and leases are "
                    "gone. Use synchronous replication to prevent this in a failover."
                )
                _log.error(text, self.uid, checked, survived or head, extra={"store": self.uid})
        return Status(head, epoch, history, now, next_expiry, store_id, version)

    def note(self, revision: int) -> None:
        """Record a revision that the server has reported."""
        if revision > self._seen:
            if revision - self._seen >= _routines.EPOCH_GAP // 2 and not self._unverified:
                self._unverified = self._seen
            self._seen = revision

    async def _confirm(self, operation: str) -> None:
        with trio.move_on_after(self.url.timeout) as waiting:
            async with self._confirming:
                waiting.deadline = float("inf")
                if self._resolved < (doubts := self.doubts):
                    try:
                        await self._run(operation, _routines.CONFIRM, (boolean(False), self._lock_timeout), True)
                    except OutcomeUnknown as error:
                        raise StoreUnavailable(self.uid, operation, error.problem) from None
                    self._resolved = doubts
                return
        raise StoreUnavailable(self.uid, operation, "the server confirms no commit; a synchronous standby may be down")

    async def _run(
        self,
        operation: str,
        sql: str,
        arguments: Sequence[bytes | None] | None,
        write: bool,
        kind: CallKind = "ordinary",
        extra_time: float = 0.0,
    ) -> PGresult:
        try:
            return await self.pool.run(operation, sql, arguments, write=write, kind=kind, extra_time=extra_time)
        except NotAStore as error:
            if not self.pool.is_open:
                raise
            problem = error.problem
        try:
            await self._check_format()
            if self.check_job_format is not None:
                await self.check_job_format()
        except NotAStore:
            pass  # A restore drops the tables or the database for a while.
        raise StoreUnavailable(self.uid, operation, problem)

    async def _check_format(self) -> None:
        check_format(self.uid, decode_rows(await self.pool.run("open", SELECT_FORMAT, ())))


def check_format(uid: str, rows: Sequence[Sequence[object]]) -> None:
    """Raise `NewerFormat` or `NotAStore` unless the rows of `SELECT_FORMAT` are those of a usable store."""
    if len(rows) != 1 or not isinstance(found := rows[0][0], int) or found < 1:
        raise NotAStore(uid, "the table tenure_store must have one row; restore the database from a backup")
    if found > _routines.FORMAT:
        raise NewerFormat(uid, "tenure_store", found, _routines.FORMAT)


def check_search_path(uid: str, schema: str, first: str) -> None:
    """Raise `NotAStore` unless the row of `SELECT_SCHEMAS` shows that the store is in the first schema."""
    if schema != first:  # Two applications would share their channels and locks without knowing it.
        problem = f"the search_path starts with the schema {first}, but continues with {schema}, which has a store"
        raise NotAStore(uid, f"{problem}; name only the schema to use, as in options=-csearch_path={first}")
