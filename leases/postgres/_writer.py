"""Group commit: a store has one write of keys in flight, and sends the transactions that wait for it together."""

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from copy import copy
from functools import partial
from math import inf
from typing import Final, final

import attrs
import trio

from leases._sql.postgres._listener import CHANNEL

from .._errors import LeaseNotFound, LeasesError, OutcomeUnknown, StoreClosed, StoreUnavailable
from .._store._transaction import Put, TransactionResult
from . import _routines
from ._encoding import Transaction, transaction_arguments
from ._hints import HintPolicy, changed_directories
lazy from ._session import Session

GROUP_OPERATIONS: Final = 2000
GROUP_BYTES: Final = 4 * 1024**2
"""A group ends after the transaction that reaches either limit, so that it holds the writer lock briefly."""

_NOTIFY: Final = f"SELECT pg_notify('{CHANNEL}', $1::text)"


@final
@attrs.define(eq=False, repr=False)
class _Request:
    operation: str
    transaction: Transaction
    outcome: TransactionResult | LeasesError | None = None
    done: trio.Event = attrs.field(factory=trio.Event)

    def finish(self, outcome: TransactionResult | LeasesError) -> None:
        self.outcome = outcome
        self.done.set()


@final
class Writer:
    """Commits in a task of its own, so that a cancelled caller affects neither the others nor the connection.

    `on_commit` gets the revision of each group, the directories that it changed, and those in which it put keys.
    """

    def __init__(self, session: Session, on_commit: Callable[[int, set[bytes], set[bytes]], None]) -> None:
        self._session = session
        self._on_commit = on_commit
        self._waiting: deque[_Request] = deque()
        self._work = trio.lowlevel.ParkingLot()
        self.is_closed: bool = False
        self._finished = trio.lowlevel.ParkingLot()
        self._is_committing = False
        self._hints = HintPolicy()
        self._revision = 0

    async def commit(self, operation: str, transaction: Transaction) -> TransactionResult:
        """Run a transaction. If it is cancelled before it is sent, it has no effect."""
        await trio.lowlevel.checkpoint_if_cancelled()
        if self.is_closed:
            raise StoreClosed(self._session.uid)
        request = _Request(operation, transaction)
        self._waiting.append(request)
        self._work.unpark()
        try:
            await request.done.wait()
        except BaseException:
            if request in self._waiting:
                self._waiting.remove(request)
            elif request.outcome is None:
                self._session.add_doubt()  # The caller may read before the write has failed.
            raise
        outcome, request.outcome = request.outcome, None  # A traceback must not lead back to its exception.
        assert outcome is not None
        try:
            if isinstance(outcome, LeasesError):
                raise outcome
            return outcome
        finally:
            del outcome

    async def wait_for_outcome(self, revision: int) -> None:
        """Wait until the group in flight has an outcome, if a read up to `revision` may have seen its changes."""
        if self._is_committing and revision > self._revision:
            await self._finished.park()

    async def run(self) -> None:
        """Commit until cancelled."""
        try:
            while True:
                if self._waiting:
                    self._is_committing = True
                    await self._commit(self._take_group())
                    self._is_committing = False
                    self._finished.unpark_all()
                elif (due := self._hints.due) == inf:
                    await self._work.park()
                elif trio.current_time() < due:
                    with trio.move_on_at(due):
                        await self._work.park()
                else:
                    await self.announce()
        finally:
            while self._waiting:
                self._waiting.popleft().finish(StoreClosed(self._session.uid))

    async def announce(self) -> None:
        """Send the hint that is still due. If that fails, watchers find the changes by polling."""
        if self._hints.due < inf:
            hint = b"%d %b" % (self._revision, self._hints.take(trio.current_time()))
            if not self._session.notifier.is_paused:
                with suppress(LeasesError):
                    await self._session.pool.run("notify", _NOTIFY, (hint,))

    def _take_group(self) -> list[_Request]:
        group: list[_Request] = []
        operations = size = 0
        while self._waiting and operations < GROUP_OPERATIONS and size < GROUP_BYTES:
            group.append(self._waiting.popleft())
            compares, then, otherwise = group[-1].transaction
            operations += len(compares) + len(then) + len(otherwise)
            size += sum([len(action.value) for action in (*then, *otherwise) if isinstance(action, Put)])
        return group

    async def _commit(self, group: list[_Request]) -> None:
        session, transactions = self._session, [request.transaction for request in group]
        actions = (action for one in transactions for branch in (one.then, one.otherwise) for action in branch)
        directories, written = changed_directories(session.id, actions)
        hint = self._hints.begin(trio.current_time(), directories)
        try:
            arguments = transaction_arguments(transactions)
            write = partial(session.write, group[0].operation, _routines.WRITE_TRANSACTIONS, *arguments)
            reply = await (session.notifier.write(partial(write, hint), partial(write, None)) if hint else write(hint))
        except LeasesError as error:
            self._fail(group, error)
            return
        except trio.Cancelled:
            for request in group:
                request.finish(OutcomeUnknown(session.uid, request.operation, "the store was closed"))
            raise
        for request in group:
            result = reply.result(request.transaction)
            if isinstance(result, int):
                request.finish(LeaseNotFound(session.uid, result))
            else:
                request.finish(result)
                self._revision = result.revision
                session.note(result.revision)
        self._hints.committed(trio.current_time())
        self._on_commit(self._revision, directories, written)

    def _fail(self, group: list[_Request], error: LeasesError) -> None:
        """Fail a group. In an outage, also fail the transactions behind it, which would each wait for a timeout."""
        uid = self._session.uid
        if not isinstance(error, (OutcomeUnknown, StoreUnavailable)):
            for request in group:
                request.finish(copy(error))
            return
        for request in group:
            request.finish(type(error)(uid, request.operation, error.problem))
        while self._waiting:
            request = self._waiting.popleft()
            request.finish(StoreUnavailable(uid, request.operation, error.problem))
