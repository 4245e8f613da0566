"""Being a member: the record is written, guarded, updated and deleted by the one who joined."""

from __future__ import annotations

import logging
import secrets
from collections import deque
from contextlib import asynccontextmanager
from itertools import count
from typing import TYPE_CHECKING

import attrs
import trio

from leases._errors import (
    ArgumentRefused,
    CompareFailed,
    HoldingError,
    MembershipLost,
    OutcomeUnknown,
    StoreError,
)
from leases._store._transaction import Compare, Put
from leases._store._validation import clamp_ttl
from lifecycle._util._backoff import backoff_delay

from ._member import Member, MemberInfo, cluster_prefix, member_key, pack_member
from ._publish import LEAVE_WITHIN, PAUSE, TRIES, publish

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterable, Mapping

    from leases._keepalive._handle import LeaseHandle
    from leases._keepalive._manager import LeaseManager
    from leases._store._protocol import CoordinationStore
    from leases._watch._hub import WatchHub
    from leases._watch._view import PrefixView

_log = logging.getLogger("tenure.leases.membership")

DEFAULT_TTL = 15
"""Seconds for which a member that died is still seen, if `join` is told nothing else."""


class Membership:
    """This process as a member. Made by `join`, and held for the length of its block.

    It is the cleanup owner of its record: nobody else deletes it. Methods may be used by several tasks.
    """

    def __init__(
        self, store: CoordinationStore, handle: LeaseHandle, cluster: str, key: str, info: MemberInfo, created: int
    ) -> None:
        self._store = store
        self._handle = handle
        self._member = Member(cluster, info, created, handle.lease_id, key, created)
        self._sent: deque[bytes] = deque(maxlen=16)  # records whose fate is not known
        self._writing = trio.Lock()
        self._scope = trio.CancelScope()
        self._reason: str | None = None
        self._ended = False
        self._left_behind: StoreError | str | None = None

    def __repr__(self) -> str:
        state = "ended" if self._ended else self._reason or "held"
        return f"<Membership of {self.name!r} in {self.cluster!r}, incarnation {self.incarnation}: {state}>"

    @property
    def member(self) -> Member:
        """What the others see: the record as it was last known to be written."""
        return self._member

    @property
    def cluster(self) -> str:
        """The cluster that was joined."""
        return self._member.cluster

    @property
    def name(self) -> str:
        """The name that was joined under."""
        return self._member.name

    @property
    def incarnation(self) -> int:
        """Unique for this life of the member, and greater than that of every life before: a fencing token."""
        return self._member.incarnation

    @property
    def lease(self) -> LeaseHandle:
        """The lease that the record is bound to. Other keys that are to go with this member may be bound to it too."""
        return self._handle

    @property
    def reason(self) -> str | None:
        """Why the membership was lost (see `MembershipLost`), or None."""
        return self._reason

    def compare(self) -> Compare:
        """True in a transaction as long as this incarnation is a member."""
        return Compare.created_at(self._member.key, self.incarnation)

    def check(self) -> None:
        """Raises MembershipLost if the membership is lost, by what is known here; looks at the lease's deadline too."""
        if self._reason is None:
            try:
                self._handle.check()
            except HoldingError as error:
                self._lose("lease")
                raise self._lost() from error
        if self._reason is not None:
            raise self._lost()

    async def update(
        self,
        *,
        address: str | None = None,
        capabilities: Iterable[str] | None = None,
        metadata: Mapping[str, str] | None = None,
    ) -> Member:
        """Tell something else: what is given takes the place of what was. The member as the others will see it.

        One update at a time; others wait. Raises MembershipLost; CompareFailed if somebody else has written the record
        meanwhile (the next update goes over it); OutcomeUnknown; and what the store raises. A checkpoint. After a
        cancellation, or an unknown outcome, the record is the old or the new one, and the next update finds out.
        """
        async with self._writing:
            self.check()
            info = self._member.info
            if address is not None:
                info = attrs.evolve(info, address=address)
            if capabilities is not None:
                info = attrs.evolve(info, capabilities=frozenset(capabilities))
            if metadata is not None:
                info = attrs.evolve(info, metadata=metadata)
            revision = await self._write(pack_member(self._member.key, info))
            self._sent.clear()
            self._member = attrs.evolve(self._member, info=info, revision=revision)
            return self._member

    async def _write(self, record: bytes) -> int:
        """Write it over what this membership has written, whichever of that it is. The revision of the write."""
        key = self._member.key
        for tries in count():
            compares = (self.compare(), Compare.unmodified(key, self._member.revision))
            failure: CompareFailed | None = None
            self._sent.append(record)
            try:
                result = await self._store.commit(compares, (Put(key, record, lease=self._handle.lease_id),))
                return result.revision
            except CompareFailed as error:
                failure = error
            except OutcomeUnknown:
                if tries == TRIES:
                    raise
            if failure is None:
                await trio.sleep(backoff_delay(tries + 1, PAUSE))
            elif await self._written(record, failure):
                return self._member.revision
            self.check()
        raise AssertionError("unreachable")

    async def _written(self, record: bytes, failure: CompareFailed) -> bool:
        """Whether the record is there after all. If something else is that this membership has sent before, the next
        write goes over it; if it is somebody else's, that is told first."""
        item = await self._store.get(self._member.key)
        if item is None or item.create_revision != self.incarnation:
            self._lose("deleted" if item is None else "replaced")
            raise self._lost() from failure
        self._member = attrs.evolve(self._member, revision=item.mod_revision)
        if item.value not in self._sent:
            self._sent.clear()
            raise failure
        return item.value == record and item.lease == self._handle.lease_id

    # The side of `join`.

    @property
    def scope(self) -> trio.CancelScope:
        """Cancelled when the membership is lost."""
        return self._scope

    def lease_lost(self) -> None:
        """The lease is lost."""
        self._lose("lease")

    def look(self, view: PrefixView) -> None:
        """See whether the record is there still."""
        item = view.items.get(self._member.key)
        if item is None:
            self._lose("deleted")
        elif item.create_revision != self.incarnation:
            self._lose("replaced")

    async def leave(self) -> None:
        """Delete the record, if this membership was not lost before; what fails goes by the TTL."""
        self._ended = True
        if self._reason is not None:
            return
        self._left_behind = f"no reply within {LEAVE_WITHIN:g} s"
        try:
            await self._store.delete(self._member.key, created_at=self.incarnation)
            self._left_behind = None
        except StoreError as error:
            self._left_behind = error

    @property
    def may_be_seen(self) -> bool:
        """Whether the record may be there after the end, for as long as somebody keeps its lease."""
        return self._reason == "lease" or self._left_behind is not None

    def warn(self) -> None:
        """Say so if the record was left behind."""
        if self._left_behind is not None:
            _log.warning(
                "Could not delete member record %r; it expires with its lease (TTL %d s): %s",
                self._member.key,
                self._handle.ttl,
                self._left_behind,
                extra={"cluster": self.cluster, "member": self.name, "key": self._member.key},
            )

    def raise_if_lost(self) -> None:
        """Raises MembershipLost, from the loss of the lease if that is why."""
        if self._reason is None:
            return
        try:
            self._handle.check()
        except HoldingError as error:
            raise self._lost() from error
        raise self._lost()

    def _lose(self, reason: str) -> None:
        if self._reason is None and not self._ended:
            self._reason = reason
            self._scope.cancel()

    def _lost(self) -> MembershipLost:
        return MembershipLost(self.cluster, self.name, self.incarnation, self._reason or "lease")


@asynccontextmanager
async def join(
    store: CoordinationStore,
    manager: LeaseManager,
    hub: WatchHub,
    cluster: str,
    info: MemberInfo,
    *,
    ttl: int | None = None,
    lease: LeaseHandle | None = None,
) -> AsyncGenerator[Membership, None]:
    """Be a member of a cluster for the length of a block.

    The record is bound to a lease of `ttl` seconds (15 if nothing is said) that is granted for it and kept alive by
    `manager`, or to `lease`, which stays the caller's: how long others see a member that died. A process that comes
    back under its name joins at once, with a higher incarnation, beside the record that its predecessor has left.

    Leaving the block deletes the record, in at most 2 s, whatever it was left by; if that fails, the TTL does it. If
    the membership is lost (its lease is, or somebody has deleted its record, which `hub` sees) the body is cancelled,
    and the block raises MembershipLost, unless the body raised something else.

    Raises ArgumentRefused, ValueTooLarge; KeyExists if the caller's lease has such a member already; LeaseLost;
    OutcomeUnknown if the store did not say whether the record is written; and what the store raises.
    """
    record = pack_member(f"{cluster_prefix(cluster)}{info.name}", info, mark=secrets.token_hex(8))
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
            take_back = handle.on_lost(membership.lease_lost)
            covered = handle._contribution  # pyright: ignore[reportPrivateUsage]
            covered.ends[membership] = membership.lease_lost  # the caller may release the lease that it gave
            try:
                async with hub.view(key) as view:
                    view.on_change(lambda _changes, _resynced: membership.look(view))
                    membership.look(view)
                    yield membership
                    membership.check()  # a process that was stopped may have been told nothing
            finally:
                take_back()
                covered.ends.pop(membership, None)
                with trio.move_on_after(LEAVE_WITHIN, shield=True):
                    await membership.leave()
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
