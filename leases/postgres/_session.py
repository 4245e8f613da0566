"""One store's calls to the database: setup, errors, and recovery from unknown outcomes and restarts."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from math import inf
from typing import Final, NamedTuple, final

import trio
lazy from psycopg.pq.abc import PGresult

from leases._sql.postgres._binary import bigint, boolean, decode_rows
from leases._sql.postgres._pool import CallKind, ConnectionPool
from leases._sql.postgres._repair import LOST_ROW_ADVICE
from leases._sql.postgres._settings import script_settings
from lifecycle._util._logs import get_logger
from lifecycle._util._rate_limited_log import RateLimitedLog
lazy from leases._sql.postgres._blocking import BlockingPool
lazy from leases._sql.postgres._url import PostgresUrl

from .._errors import (
    Compacted,
    LeasesError,
    NewerFormat,
    NotAStore,
    OutcomeUnknown,
    PermissionRefused,
    RevisionNotReached,
    ServerError,
    StoreUnavailable,
)
from . import _routines
from ._encoding import Reply
from ._schema import CREATION, HAS_SCHEMA, MISSING_PRIVILEGES, REPAIR, SELECT_FORMAT, SELECT_SCHEMAS

_log = get_logger("tenure.leases.postgres")

_SETUP_ADVICE: Final = (
    "no tables were found, so check the search_path, or run `tenure migrate URL` as the schema's owner"
)


HINT_PAUSE: Final = 10.0
"""The seconds for which writes send no hint after the server has rejected one."""


@final
class Notifier:
    """Keeps a store writing while the server rejects `NOTIFY`, as it does when its queue is full.

    The server checks that queue at the commit, so no routine can.
    """

    def __init__(self, uid: str, now: Callable[[], float]) -> None:
        self._now = now
        self._resume_at = -inf
        self._log = RateLimitedLog("tenure.leases.postgres", now, store=uid)

    @property
    def is_paused(self) -> bool:
        return self._now() < self._resume_at

    async def write[T](self, with_hint: Callable[[], Awaitable[T]], without: Callable[[], Awaitable[T]]) -> T:
        """Make a write that notifies. If the server rejects it, make the same write without the notification."""
        if self.is_paused:
            return await without()
        try:
            return await with_hint()
        except (ServerError, PermissionRefused) as error:  # The write had no effect.
            problem = str(error).rstrip(".")
        reply = await without()
        self._resume_at = self._now() + HINT_PAUSE
        text = (
            "Cannot send NOTIFY, so other processes find changes later, by polling: %s. If the queue is full, end the "
            "session that listens inside a long transaction."
        )
        self._log.warning("notify", text, problem)
        return reply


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

    With a `BlockingPool`, threads and signal handlers can share `set_up`, `rows` and `run_write`.
    """

    def __init__(self, url: PostgresUrl, pool: BlockingPool | None = None) -> None:
        self.url: PostgresUrl = url
        self.uid: str = url.uid
        self.pool: ConnectionPool = pool or ConnectionPool(url)
        self.notifier: Notifier = Notifier(url.uid, self.pool.waits.now)
        self.id: str = ""
        self.doubt: object = None
        """Stands for the latest write that may be visible without being confirmed. Threads would race on a count."""
        self.check_borrower_format: Callable[[], Awaitable[object]] | None = None
        """Set by a higher layer that has opened its own tables. It is called when a table or a routine is missing."""
        self._resolved: object = None
        self._is_blocking = pool is not None
        self._confirming = trio.Lock()
        self._seen: int = 0  # the highest revision in any reply
        self._unverified: int = 0  # the last revision seen before the latest jump
        self._epoch = 0
        self._checked_copy = b""  # from the last check of the lease owners' sequence, or empty if one is due

    async def has_schema(self) -> bool:
        return bool((await self.pool.run("open", HAS_SCHEMA, None)).ntuples)

    async def open(self) -> None:
        """Set up the schema, and prepare for keys and leases."""
        await self.set_up()
        await self._check_owners("open")
        await self.status()
        self.pool.is_open = True

    async def set_up(self) -> None:
        """Check the schema, and create or repair it if necessary."""
        if not await REPAIR.run(self.pool, self.url, HAS_SCHEMA):
            await self.create(CREATION, _SETUP_ADVICE)
        await self.check_privileges(MISSING_PRIVILEGES)
        await self._check_format()
        [(schema, first)] = decode_rows(await self.pool.run("open", SELECT_SCHEMAS, None))
        if schema != first:  # Two applications would share their channels and locks without knowing it.
            problem = f"the search_path starts with the schema {first}, but continues with {schema}, which has a store"
            raise NotAStore(self.uid, f"{problem}; name only the schema to use, as in options=-csearch_path={first}")
        self.uid = self.url.uid_in(schema)  # A lease manager tells stores apart by it.

    async def create(self, script: str, advice: str) -> None:
        """Run a script that creates tables or routines. `advice` is for a role that may not."""
        try:
            await self.pool.run("create", script_settings(self.url.timeout) + script, None)
        except PermissionRefused as error:
            raise PermissionRefused(self.uid, error.user, f"{error.operation}; {advice}") from None

    async def check_privileges(self, select_missing: str) -> None:
        """Raise `PermissionRefused` for the privileges that a query returns. A blocking caller may need fewer."""
        rows = [] if self._is_blocking else decode_rows(await self.pool.run("open", select_missing, ()))
        if rows:
            raise PermissionRefused(self.uid, self.url.user, f"open: it needs {'; '.join(name for (name,) in rows)}")

    def add_doubt(self) -> None:
        """Make later calls wait until another write has been confirmed."""
        self.doubt = object()

    async def read(self, operation: str, sql: str, *arguments: bytes) -> Reply:
        """Call a routine that only reads."""
        for _ in range(3):
            value = (await self.rows(operation, sql, arguments)).get_value(0, 0)
            if value is not None:
                return Reply(value)
            self.add_doubt()  # The first write after a restart begins a new epoch.
        raise StoreUnavailable(self.uid, operation, "the server keeps changing; check that the address has one primary")

    async def read_at(self, operation: str, revision: int, sql: str, *arguments: bytes) -> Reply:
        """Call a routine that needs the history from `revision`. Raises `Compacted` or `RevisionNotReached`."""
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
        if self._resolved is not self.doubt:
            await self._confirm(operation)
        return await self._run(operation, sql, arguments, False, kind, extra_time)

    async def write(
        self, operation: str, sql: str, *arguments: bytes | None, kind: CallKind = "ordinary", extra_time: float = 0.0
    ) -> Reply:
        """Call a procedure, which commits."""
        result = await self.run_write(operation, sql, (*arguments, bigint(self.pool.lock_timeout())), kind, extra_time)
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
        if self._resolved is not self.doubt and kind != "renewal":  # A successful renewal has waited for the standby.
            await self._confirm(operation)
        try:
            return await self._run(operation, sql, arguments, True, kind, extra_time)
        except BaseException as error:  # A signal handler can interrupt a blocking call with any exception.
            if kind != "renewal" and (isinstance(error, OutcomeUnknown) or not isinstance(error, LeasesError)):
                self.add_doubt()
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
        if self._is_blocking:  # A signal or a fork could find a lock held.
            try:
                await self._write_confirmation(operation)
            except PermissionRefused:  # A role that may only enqueue would otherwise fail from now on.
                self._resolved = self.doubt
            return
        with trio.move_on_after(self.url.timeout) as waiting:
            async with self._confirming:
                waiting.deadline = float("inf")
                await self._write_confirmation(operation)
                return
        raise StoreUnavailable(
            self.uid, operation, "no commit was confirmed in time; check the network, and any synchronous standby"
        )

    async def _write_confirmation(self, operation: str) -> None:
        if self._resolved is not (doubt := self.doubt):
            try:
                await self._run(operation, _routines.CONFIRM, (boolean(False), bigint(self.pool.lock_timeout())), True)
            except OutcomeUnknown as error:
                raise StoreUnavailable(self.uid, operation, error.problem) from None
            self._resolved = doubt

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
            if self.check_borrower_format is not None:
                await self.check_borrower_format()
        except NotAStore:
            pass  # A restore drops the tables or the database for a while.
        raise StoreUnavailable(self.uid, operation, problem)

    async def _check_format(self) -> None:
        rows = decode_rows(await self.pool.run("open", SELECT_FORMAT, ()))
        if len(rows) != 1 or not isinstance(found := rows[0][0], int) or found < 1:
            raise NotAStore(self.uid, f"the table tenure_store must have one row; {LOST_ROW_ADVICE}")
        if found > _routines.FORMAT:
            raise NewerFormat(self.uid, "tenure_store", found, _routines.FORMAT)
