"""Maintain this host's ownership record, and follow those of the others."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final, final

import msgspec
import trio

from actors._errors import InvalidSetting
from actors.entities._runtime._wakeup import Wakeup
from leases import NO_LEASE, Compare, CompareFailed, HoldingError, Put, StoreError
from lifecycle import leaves
from lifecycle._util._struct import replace

from ._placement import HostRecord, claimable, place

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from actors.entities._runtime._context import EntityContext
    from actors.entities._runtime._partitions import PartitionTable
    from actors.node import Cluster
    from leases import LeaseHandle, PrefixView

RETRY_DELAY: Final = 0.5
LEAVE_TIMEOUT: Final = 2.0

_decode_record: Final = msgspec.json.Decoder(HostRecord).decode


@final
class Ownership:
    """Reconciles the record, the router's placement and the open partitions with the coordination store.

    Every write of a record also compares and rewrites one shared version key. A host can therefore claim a partition
    only if it has seen all other claims. The outcome of a write is always learned from the view, never from its reply.
    """

    def __init__(
        self,
        context: EntityContext,
        cluster: Cluster,
        partitions: PartitionTable,
        on_placement: Callable[[Mapping[str, HostRecord], float], None],
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._partitions = partitions
        self._on_placement = on_placement
        self._prefix = f"entities/{cluster.name}/"
        self._version_key = f"{self._prefix}version"
        self._key = f"{self._prefix}hosts/{context.host_id}"
        self._is_leaving = False
        self._lease: LeaseHandle | None = None
        self._pending: tuple[HostRecord, int] | None = None
        """The record to write, if it differs from the stored one, and the version that it is based on."""
        self._changed = Wakeup()
        self._must_write = Wakeup()
        self._registered = trio.Event()
        self._scope = trio.CancelScope()
        partitions.on_closed.append(self._changed.set)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until `leave`. Reports `started` once the record is stored. Raises `InvalidSetting` in a group."""
        with self._scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._follow_membership)
                nursery.start_soon(self._keep_lease)
                await self._registered.wait()
                task_status.started()

    async def leave(self) -> None:
        """Hand over each partition as soon as it has drained, then remove the record."""
        self._is_leaving = True
        self._changed.set()
        await self._partitions.wait_empty()
        lease = self._lease
        self._scope.cancel()
        if lease is not None:
            try:
                with trio.fail_after(LEAVE_TIMEOUT):
                    await self._cluster.leases.store.revoke(lease.lease_id)
            except (StoreError, trio.TooSlowError) as error:
                text = "Cannot release the entity partitions, so they fail over within %d s: %r"
                self._context.log.warning("leave", text, lease.ttl, error)

    async def _follow_membership(self) -> None:
        while True:
            await self._cluster.until(lambda members: members)
            self._changed.set()
            await self._cluster.until(lambda members: not members)
            self._changed.set()

    async def _keep_lease(self) -> None:
        leases = self._cluster.leases
        while True:
            try:
                async with (
                    await leases.grant(self._cluster.ttl_, label="entity partitions") as lease,
                    leases.hub.view(self._prefix) as view,
                    trio.open_nursery() as nursery,
                ):
                    self._lease = lease
                    view.on_change(lambda _changes, _resynced: self._changed.set())
                    nursery.start_soon(self._write_records, lease)
                    while True:
                        self._reconcile(view, lease)
                        await self._changed.wait()
            except* (StoreError, HoldingError) as group:
                error = leaves(group)[0]
                self._context.log.warning("lease", "Cannot own entity partitions without a lease. Retrying: %s", error)
            finally:
                self._lease = self._pending = None
                self._on_placement({}, inf)
                self._partitions.assign((), ())
            await trio.sleep(RETRY_DELAY)

    def _reconcile(self, view: PrefixView, lease: LeaseHandle) -> None:
        context = self._context
        is_available = self._cluster.has_joined and not self._is_leaving
        me = HostRecord(context.host_id, self._cluster.node.name, context.store.id, context.kinds, is_available, ())
        hosts = self._read_hosts(view)
        stored = next((host for host in hosts if host.id == me.id), None)
        hosts = [me, *hosts] if stored is None else [me if host is stored else host for host in hosts]
        if stored is not None and view.items[self._key].lease != lease.lease_id:
            stored = None  # It is attached to a lost lease, and may vanish at any time.
        placement = place(context.partition_names, hosts)
        designated = {name for name, host in placement.items() if host is me}
        owned = set(() if stored is None else stored.owns)
        self._partitions.assign(designated & owned, owned)
        # Unlike the view's own revision, this is the same on all hosts that have seen the same records.
        version = view.items[self._version_key].mod_revision if self._version_key in view.items else 0
        self._on_placement(placement, version)
        wanted = replace(me, owns=claimable(designated, self._partitions.open, hosts))
        self._pending = None if wanted == stored else (wanted, version)
        self._must_write.set()
        if stored is not None:
            self._registered.set()

    def _read_hosts(self, view: PrefixView) -> list[HostRecord]:
        """Return the hosts of this entity store, newest first."""
        context, hosts = self._context, list[HostRecord]()
        for item in sorted(view.items.values(), key=lambda item: -item.create_revision):
            if item.key == self._version_key:
                continue
            try:
                host = _decode_record(item.value)
            except (msgspec.MsgspecError, UnicodeDecodeError) as error:
                context.log.warning("record", "Ignoring the unreadable ownership record %r: %s", item.key, error)
                continue
            if host.store == context.store.id:
                hosts.append(host)
            elif shared := sorted(context.types.keys() & host.kinds):
                raise InvalidSetting(
                    f"Node {host.node!r} keeps the entity types {shared} in a store other than {context.store.uid}. "
                    "All nodes of a cluster must share one store; use PostgreSQL for several machines."
                )
        return hosts

    async def _write_records(self, lease: LeaseHandle) -> None:
        while True:
            await self._must_write.wait()
            if self._pending is not None and not await self._write(lease, *self._pending):
                await trio.sleep(RETRY_DELAY)
                self._must_write.set()

    async def _write(self, lease: LeaseHandle, record: HostRecord, version: int) -> bool:
        """Try to store `record`. Return whether the view is certain to change."""
        writes = (
            Put(self._key, msgspec.json.encode(record), lease=lease.lease_id),
            Put(self._version_key, b"", lease=NO_LEASE),
        )
        try:
            await self._cluster.leases.store.commit((Compare.unmodified(self._version_key, version),), writes)
        except CompareFailed:
            pass
        except StoreError as error:
            self._context.log.warning("claim", "Cannot update the ownership of entity partitions. Retrying: %s", error)
            return False
        return True
