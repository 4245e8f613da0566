"""Joining a cluster and maintaining this process's member record.

Creating the record is safe to retry after a lost reply.
"""

from collections import deque
from collections.abc import AsyncGenerator, Iterable, Mapping
from contextlib import asynccontextmanager
from datetime import timedelta
from itertools import count

import attrs
import trio

from leases._errors import (
    ArgumentRefused,
    CompareFailed,
    HoldingError,
    KeyExists,
    LeasesError,
    OutcomeUnknown,
    StoreError,
    StoreFull,
)
from leases._store._transaction import Compare, Delete, Put
from leases._store._validation import clamp_ttl
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._durations import to_optional_whole_seconds
from lifecycle._util._environment import id_random
from lifecycle._util._logs import get_logger
from lifecycle._util._shielded_cleanup import shielded_cleanup
lazy from leases._keepalive._cleanup import CleanupQueue
lazy from leases._keepalive._handle import LeaseHandle
lazy from leases._keepalive._manager import LeaseManager
lazy from leases._store._protocol import CoordinationStore
lazy from leases._watch._hub import WatchHub
lazy from leases._watch._view import PrefixView

from ._member import Member, MemberInfo, cluster_prefix, member_key, pack_member

_log = get_logger("tenure.leases.membership")

DEFAULT_TTL = 15
"""Default membership TTL in seconds."""

LEAVE_TIMEOUT = 2.0
"""Timeout in seconds for deleting a record."""

MAX_RETRIES = 3
"""Retries for an unanswered write. Each is conditional, so only one takes effect."""

INITIAL_RETRY_DELAY = 0.1
"""Initial retry delay in seconds."""


class Membership:
    """This process's membership in a cluster, valid inside the `join` block.

    It owns the member record and deletes it on exit. Several tasks may use it concurrently.
    """

    def __init__(
        self, store: CoordinationStore, handle: LeaseHandle, cluster: str, key: str, info: MemberInfo, created: int
    ) -> None:
        self._store = store
        self._handle = handle
        self._member = Member(cluster, info, created, handle.lease_id, key, created)
        self._unconfirmed: deque[bytes] = deque(maxlen=16)  # Writes whose outcome is unknown.
        self._write_lock = trio.Lock()
        self._scope = trio.CancelScope()
        self._reason: str | None = None
        self._ended = False
        self._delete_error: StoreError | str | None = None

    def __repr__(self) -> str:
        state = "ended" if self._ended else self._reason or "held"
        return f"<Membership of {self.name!r} in {self.cluster!r}, incarnation {self.incarnation}: {state}>"

    @property
    def member(self) -> Member:
        """The last confirmed version of this member's record."""
        return self._member

    @property
    def cluster(self) -> str:
        """The cluster's name."""
        return self._member.cluster

    @property
    def name(self) -> str:
        """The member's name."""
        return self._member.name

    @property
    def incarnation(self) -> int:
        """A number that increases with every join, usable as a fencing token."""
        return self._member.incarnation

    @property
    def lease(self) -> LeaseHandle:
        """The record's lease. Attach other keys to it to make them expire with this member."""
        return self._handle

    @property
    def reason(self) -> str | None:
        """The reason the membership was lost, or None.

        It is *lease* (its lease was lost or released), *deleted* (its record was deleted, or the store lost data) or
        *replaced* (its record was deleted and recreated). Other members see it leave, so stop the work that depends on
        the membership, then join again.
        """
        return self._reason

    def compare(self) -> Compare:
        """Return a transaction condition that holds while this incarnation is a member."""
        return Compare.created_at(self._member.key, self.incarnation)

    def check(self) -> None:
        """Raise `HoldingError` if the membership is known to be lost or its lease is past its deadline."""
        if self._reason is None:
            try:
                self._handle.check()
            except HoldingError as error:
                self._lose("lease")
                raise self._loss_error() from error
        if self._reason is not None:
            raise self._loss_error()

    async def update(
        self,
        *,
        address: str | None = None,
        capabilities: Iterable[str] | None = None,
        metadata: Mapping[str, str] | None = None,
    ) -> Member:
        """Replace the given fields of the record and return the updated member.

        Updates are serialized. Raises `HoldingError`, a store error, or `CompareFailed` if another client modified the
        record (the next update overwrites it).

        This is a checkpoint. After cancellation or `OutcomeUnknown`, the store has either the old or the new record,
        and the next update handles both.
        """
        async with self._write_lock:
            self.check()
            info = self._member.info
            if address is not None:
                info = attrs.evolve(info, address=address)
            if capabilities is not None:
                info = attrs.evolve(info, capabilities=frozenset(capabilities))
            if metadata is not None:
                info = attrs.evolve(info, metadata=metadata)
            revision = await self._write(pack_member(self._member.key, info))
            self._unconfirmed.clear()
            self._member = attrs.evolve(self._member, info=info, revision=revision)
            return self._member

    async def _write(self, record: bytes) -> int:
        """Overwrite any earlier write of this membership, and return the new revision."""
        key = self._member.key
        for tries in count():
            compares = (self.compare(), Compare.unmodified(key, self._member.revision))
            failure: CompareFailed | None = None
            self._unconfirmed.append(record)
            try:
                result = await self._store.commit(compares, (Put(key, record, lease=self._handle.lease_id),))
                return result.revision
            except CompareFailed as error:
                failure = error
            except OutcomeUnknown:
                if tries == MAX_RETRIES:
                    raise
            if failure is None:
                await trio.sleep(backoff_delay(tries + 1, INITIAL_RETRY_DELAY))
            elif await self._read_back(record, failure):
                return self._member.revision
            self.check()
        raise AssertionError("unreachable")

    async def _read_back(self, record: bytes, failure: CompareFailed) -> bool:
        """Return whether `record` was stored despite a failed compare.

        Raise `failure` if another client wrote the key.
        """
        item = await self._store.get(self._member.key)
        if item is None or item.create_revision != self.incarnation:
            self._lose("deleted" if item is None else "replaced")
            raise self._loss_error() from failure
        self._member = attrs.evolve(self._member, revision=item.mod_revision)
        if item.value not in self._unconfirmed:
            self._unconfirmed.clear()
            raise failure
        return item.value == record and item.lease == self._handle.lease_id

    # Called by `join`

    @property
    def scope(self) -> trio.CancelScope:
        """The scope that is cancelled when the membership is lost."""
        return self._scope

    def lease_lost(self) -> None:
        """Mark the membership as lost because of its lease."""
        self._lose("lease")

    def look(self, view: PrefixView) -> None:
        """Mark the membership as lost if `view` shows that its record was deleted or replaced."""
        item = view.items.get(self._member.key)
        if item is None:
            self._lose("deleted")
        elif item.create_revision != self.incarnation:
            self._lose("replaced")

    async def leave(self) -> None:
        """Delete the record unless the membership is already lost. On failure, it expires with its lease."""
        self._ended = True
        if self._reason is not None:
            return
        self._delete_error = f"no reply within {LEAVE_TIMEOUT:g} s or by the shutdown deadline"
        try:
            await self._store.delete(self._member.key, created_at=self.incarnation)
            self._delete_error = None
        except StoreError as error:
            self._delete_error = error

    @property
    def may_be_seen(self) -> bool:
        """Whether the record may still exist after leaving."""
        return self._reason == "lease" or self._delete_error is not None

    def warn(self) -> None:
        """Log a warning if the record could not be deleted."""
        if self._delete_error is not None:
            _log.warning(
                "Could not delete member record %r; it expires with its lease (TTL %d s): %s",
                self._member.key,
                self._handle.ttl,
                self._delete_error,
                extra={"cluster": self.cluster, "member": self.name, "key": self._member.key},
            )

    def raise_if_lost(self) -> None:
        """Raise `HoldingError` if a loss was recorded, with any lease error as its cause."""
        if self._reason is None:
            return
        try:
            self._handle.check()
        except HoldingError as error:
            raise self._loss_error() from error
        raise self._loss_error()

    def _lose(self, reason: str) -> None:
        if self._reason is None and not self._ended:
            self._reason = reason
            self._scope.cancel()

    def _loss_error(self) -> HoldingError:
        why = {
            "lease": "its lease was lost or released",
            "deleted": "its record was deleted",
            "replaced": "its record was replaced",
        }[self._reason or "lease"]
        return HoldingError(
            f"Member {self.name!r} (incarnation {self.incarnation}) dropped out of cluster {self.cluster!r} "
            f"because {why}."
        )


@asynccontextmanager
async def join(
    store: CoordinationStore,
    manager: LeaseManager,
    hub: WatchHub,
    cluster: str,
    info: MemberInfo,
    *,
    ttl: int | timedelta | None = None,
    lease: LeaseHandle | None = None,
) -> AsyncGenerator[Membership]:
    """Join `cluster` for the duration of an `async with` block, and yield the `Membership`.

    The record uses a new lease of `ttl` seconds (default 15), or `lease`, which the caller still owns. The TTL is how
    long a crashed member stays visible. A restarted process can rejoin immediately, with a higher incarnation.

    On exit the record is deleted, shielded and with a 2-second timeout; if that fails, it expires. If the lease is lost
    or the record deleted, the block is cancelled and raises `HoldingError`, unless the body raises another error.

    Raises `ArgumentRefused`, `ValueTooLarge`, `LeaseLost`, `KeyExists` if `lease` already has a member with this name,
    or another store error, including `OutcomeUnknown`.
    """
    ttl = to_optional_whole_seconds(ttl)
    record = pack_member(f"{cluster_prefix(cluster)}{info.name}", info, mark=id_random().randbytes(8).hex())
    if lease is None:
        seconds = clamp_ttl(DEFAULT_TTL, store.limits) if ttl is None else ttl
        handle = await manager.grant(store, seconds, label=f"member {info.name} of {cluster}")
    else:
        _check_lease(lease, store, ttl)
        handle = lease
    try:
        key = member_key(cluster, info.name, handle.lease_id)
        leftovers = None if lease is None else manager.leftovers
        created, again = await publish(store, handle, key, record, leftovers)
        membership = Membership(store, handle, cluster, key, info, created)
        with membership.scope:
            unsubscribe = handle.on_lost(membership.lease_lost)
            covered = handle._state  # pyright: ignore[reportPrivateUsage]
            covered.cancel_callbacks[membership] = membership.lease_lost  # The caller may release its own handle.
            try:
                async with hub.view(key) as view:
                    view.on_change(lambda _changes, _resynced: membership.look(view))
                    membership.look(view)
                    yield membership
                    membership.check()  # A paused process may not have been notified yet.
            finally:
                unsubscribe()
                covered.cancel_callbacks.pop(membership, None)
                with shielded_cleanup(LEAVE_TIMEOUT):
                    await membership.leave()  # noqa: ASYNC102 (shielded)
                membership.warn()
                if leftovers is not None and membership.may_be_seen:
                    leftovers.delete(store, membership.compare())
                if leftovers is not None and again:
                    leftovers.delete(store, Compare.value_is(key, record), late=True)
        membership.raise_if_lost()
    finally:
        if lease is None:
            handle.release()


def _check_lease(lease: LeaseHandle, store: CoordinationStore, ttl: int | None) -> None:
    if ttl is not None:
        raise ArgumentRefused("ttl", "pass either `lease` or `ttl`, not both")
    if lease.backend != store.uid:
        raise ArgumentRefused("lease", f"it belongs to {lease.backend}, not to {store.uid}")
    lease.check()


async def publish(
    store: CoordinationStore, handle: LeaseHandle, key: str, record: bytes, leftovers: CleanupQueue | None
) -> tuple[int, bool]:
    """Create a member record, which must contain a nonce.

    Returns the incarnation, and whether an unanswered duplicate could still recreate the key after it is deleted.
    Raises `KeyExists` if another member owns the key. On failure, unconfirmed writes are rolled back.
    """
    sent = 0  # Unanswered attempts, including the current one.
    try:
        for tries in count():
            taken: KeyExists | None = None
            before, sent = sent, sent + 1
            try:
                return await store.create(key, record, lease=handle.lease_id), before > 0
            except KeyExists as error:
                taken = error
            except OutcomeUnknown:
                if tries == MAX_RETRIES:
                    raise
            except StoreFull:
                raise  # The write that hit the quota may have been applied.
            except LeasesError:
                sent = before  # This attempt had no effect.
                raise
            if taken is None:
                await trio.sleep(backoff_delay(tries + 1, INITIAL_RETRY_DELAY))
                handle.check()
                continue
            sent = before  # The key is ours only if an earlier attempt created it.
            item = await store.get(key)
            if not before or item is None or item.value != record:
                raise taken
            return item.create_revision, before > 1
        raise AssertionError("unreachable")
    except BaseException:
        if sent:
            with shielded_cleanup(LEAVE_TIMEOUT):
                await _roll_back(store, key, record)  # noqa: ASYNC102 (shielded)
            if leftovers is not None:  # The lease lives on, and the write may still arrive.
                leftovers.delete(store, Compare.value_is(key, record), late=True)
        raise


async def _roll_back(store: CoordinationStore, key: str, record: bytes) -> None:
    """Delete the key only if it holds `record`, since another member may use the same lease."""
    try:
        await store.transact([Compare.value_is(key, record)], [Delete(key)])
    except StoreError as error:
        _log.warning(
            "Could not roll back member record %r; it may remain until its lease expires: %s",
            key,
            error,
            extra={"key": key},
        )
