"""Change the retention of an existing channel.

A lease's TTL cannot change, so the channel migrates to new leases:

1. Record the new leases in `Meta.migration`. Nobody can join from then on.
2. Revoke the leases of all members, which fences their writes. They rejoin afterward.
3. Copy the payloads and rebind the keys.
4. Switch `Meta` to the new leases, then revoke the old ones.

Steps 2 to 4 are idempotent, and every client that wants to join runs them, so a crash only delays the migration.

Shorter leases may expire before anyone resumes the migration, taking the rebound keys with them. The channel has then
been without a member for its new retention, so the next client deletes the rest.
"""

from __future__ import annotations

from contextlib import ExitStack
from typing import TYPE_CHECKING, Final

from leases import NO_LEASE, Compare, CompareFailed, DeletePrefix, LeaseExists, LeaseNotFound, Put, TtlMismatch
from lifecycle._util._struct import replace

from ._keys import name_key
from ._limits import PrefixScan
from ._records import Migration, encode_json
from ._settings import backlog_lease

if TYPE_CHECKING:
    from leases import KeyValue, LeaseHandle, LeaseStore

    from ._client_context import ClientContext
    from ._keys import ChannelKeys
    from ._records import Meta

_MIGRATING: Final = "transit to a longer retention"
"""Stored as `Meta.payload_store`, so that clients that predate migrations refuse to join during one."""

_PAYLOADS_PER_CALL: Final = 16


async def plan_migration(context: ClientContext, meta: Meta, retention: int) -> Meta:
    """Return the record that begins a migration to `retention`."""
    migration = Migration(retention, context.new_lease_id(), context.new_lease_id(), meta.payload_store)
    new = replace(meta, retention=retention)
    if new.lifetime < meta.lifetime:  # granted now, so that its absence later means that it has expired
        await ensure_lease(context.control, migration.shared_lease, new)
    return replace(meta, migration=migration, payload_store=_MIGRATING)


async def begin_migration(context: ClientContext, item: KeyValue, meta: Meta, retention: int) -> None:
    """Record a migration in the channel's `Meta`, unless `item` has changed since it was read."""
    record = encode_json(await plan_migration(context, meta, retention))
    await context.control.transact([_unchanged(item)], [Put(item.key, record, lease=item.lease)])


async def finish_migration(context: ClientContext, keys: ChannelKeys, item: KeyValue, old: Meta) -> None:
    """Complete the migration recorded in `old`. The caller keeps the old leases alive."""
    migration, control = old.migration, context.control
    assert migration is not None
    new = replace(
        old,
        migration=None,
        retired_lease=old.payload_lease,
        retention=migration.retention,
        shared_lease=migration.shared_lease,
        payload_lease=migration.payload_lease,
        payload_store=migration.payload_store,
    )
    if new.lifetime >= old.lifetime:
        await ensure_lease(control, new.shared_lease, new)
    await ensure_lease(context.payloads, new.payload_lease, new)
    await revoke_retired_lease(context, old)
    with ExitStack() as stack:  # the move may take longer than the new leases last
        label = f"migration of {keys.root}"
        shared = await renew_lease(context, control, new.shared_lease, new.ttl, label)
        if shared is None:
            if new.lifetime >= old.lifetime or await control.get(item.key) != item:
                return  # the lease has not expired: the channel was deleted or migrated, or the store was restored
            if backlog_lease(old, control.uid) == NO_LEASE:
                await control.transact([_unchanged(item)], [*map(DeletePrefix, keys.backlog)])
        else:
            stack.callback(shared.release)
            payload = await renew_lease(context, context.payloads, new.payload_lease, new.ttl, label)
            if payload is None:
                return
            stack.callback(payload.release)
            if not await _move(context, keys, item, old, new):
                return
    await revoke_lease(control, old.shared_lease)
    await revoke_lease(context.payloads, old.payload_lease)


async def _move(context: ClientContext, keys: ChannelKeys, item: KeyValue, old: Meta, new: Meta) -> bool:
    """Fence the members and move everything to the new leases. Return False if another client finished first."""
    control = context.control
    roster = (await control.range(keys.roster)).items
    # Later keys belong to members that joined after another client finished this migration.
    members = {one.lease for one in roster if one.create_revision < item.mod_revision}
    for lease in sorted(members - {NO_LEASE, old.shared_lease, new.shared_lease}):
        await revoke_lease(control, lease)
    await _copy_payloads(context, old.payload_lease, new.payload_lease)
    try:
        await _rebind_keys(context, keys, item, new)
        writes = [Put(item.key, encode_json(new), lease=new.shared_lease)]
        named = None if old.name is None else await control.get(name_key(context.cluster, old.name))
        if named is not None and named.lease == old.shared_lease:  # otherwise the name belongs to another channel
            writes.append(Put(named.key, named.value, lease=new.shared_lease))
        await control.commit([_unchanged(item)], writes)
    except CompareFailed:
        return False
    return True


async def renew_lease(
    context: ClientContext, store: LeaseStore, lease: int, ttl: int, label: str
) -> LeaseHandle | None:
    """Start renewing an existing lease at the pace of `ttl`. Return None if it does not exist."""
    try:
        try:
            return await context.manager.register(lease, ttl, store, label=label)
        except TtlMismatch as error:  # another member of this client joined before `ttl` was changed
            return await context.manager.register(lease, error.registered, store, label=label)
    except LeaseNotFound:
        return None


async def ensure_lease(store: LeaseStore, lease: int, meta: Meta) -> bool:
    """Grant one of a channel's two leases under a known id. Return False if it exists already."""
    try:
        await store.grant(min(meta.lifetime, store.limits.max_ttl), lease_id=lease)
    except LeaseExists:
        return False
    return True


async def revoke_lease(store: LeaseStore, lease: int) -> bool:
    """Revoke a lease. Return False if it does not exist."""
    try:
        await store.revoke(lease)
    except LeaseNotFound:
        return False
    return True


async def revoke_retired_lease(context: ClientContext, meta: Meta) -> None:
    """Delete the copy of the payloads that an interrupted migration may have left."""
    if meta.retired_lease:
        await revoke_lease(context.payloads, meta.retired_lease)


async def _copy_payloads(context: ClientContext, old: int, new: int) -> None:
    payloads = context.payloads
    names = sorted(set(await payloads.names(old)) - set(await payloads.names(new)))
    for start in range(0, len(names), _PAYLOADS_PER_CALL):
        await payloads.put(new, await payloads.get(old, names[start : start + _PAYLOADS_PER_CALL]))


async def _rebind_keys(context: ClientContext, keys: ChannelKeys, meta: KeyValue, new: Meta) -> None:
    """Bind all keys but `meta` to their new leases. No value can change while `meta` doesn't: there are no members."""
    scan, backlog = PrefixScan(context.control, f"{keys.root}/"), backlog_lease(new, context.control.uid)

    def lease_of(item: KeyValue) -> int:
        return backlog if item.key.startswith(keys.backlog) else new.shared_lease

    while scan.has_more:
        items = [item for item in await scan.next() if item.lease in {meta.lease, NO_LEASE} - {lease_of(item)}]
        for group in context.limits.split([item for item in items if item.key != meta.key], lambda one: len(one.value)):
            puts = [Put(one.key, one.value, lease=lease_of(one)) for one in group]
            await context.control.commit([_unchanged(meta)], puts)


def _unchanged(item: KeyValue) -> Compare:
    return Compare.unmodified(item.key, item.mod_revision)
