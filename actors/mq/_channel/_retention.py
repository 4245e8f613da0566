"""Raise the retention of an existing channel.

A lease's TTL cannot change, so the channel migrates to new leases:

1. Record the new leases in `Meta.migration`. Nobody can join from then on.
2. Revoke the leases of all members, which fences their writes. They rejoin afterward.
3. Copy the payloads and rebind the keys.
4. Switch `Meta` to the new leases, then revoke the old ones.

Steps 2 to 4 are idempotent, and every client that wants to join runs them, so a crash only delays the migration.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from leases import NO_LEASE, Compare, CompareFailed, LeaseExists, LeaseNotFound, Put
from lifecycle._util._struct import replace

from ._keys import name_key
from ._limits import PrefixScan
from ._records import Migration, encode_json

if TYPE_CHECKING:
    from leases import KeyValue, LeaseStore

    from ._client_context import ClientContext
    from ._keys import ChannelKeys
    from ._records import Meta

_MIGRATING: Final = "transit to a longer retention"
"""Stored as `Meta.payload_store`, so that clients that predate migrations refuse to join during one."""

_PAYLOADS_PER_CALL: Final = 16


async def begin_migration(stores: ClientContext, item: KeyValue, meta: Meta, retention: int) -> None:
    """Record a migration in the channel's `Meta`, unless `item` has changed since it was read."""
    migration = Migration(retention, stores.new_lease_id(), stores.new_lease_id(), meta.payload_store)
    record = encode_json(replace(meta, migration=migration, payload_store=_MIGRATING))
    await stores.control.transact([_unchanged(item)], [Put(item.key, record, lease=item.lease)])


async def finish_migration(stores: ClientContext, keys: ChannelKeys, item: KeyValue, old: Meta) -> None:
    """Complete the migration recorded in `old`. The caller keeps the old leases alive."""
    migration, control = old.migration, stores.control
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
    await ensure_lease(control, new.shared_lease, new)
    await ensure_lease(stores.payloads, new.payload_lease, new)
    await revoke_retired_lease(stores, old)
    roster = (await control.range(keys.roster)).items
    # Later keys belong to members that joined after another client finished this migration.
    members = {one.lease for one in roster if one.create_revision < item.mod_revision}
    for lease in sorted(members - {NO_LEASE, old.shared_lease, new.shared_lease}):
        await revoke_lease(control, lease)
    await _copy_payloads(stores, old.payload_lease, new.payload_lease)
    try:
        await _rebind_keys(stores, keys, item, new.shared_lease)
        writes = [Put(item.key, encode_json(new), lease=new.shared_lease)]
        named = None if old.name is None else await control.get(name_key(stores.cluster, old.name))
        if named is not None and named.lease == old.shared_lease:  # otherwise the name belongs to another channel
            writes.append(Put(named.key, named.value, lease=new.shared_lease))
        await control.commit([_unchanged(item)], writes)
    except CompareFailed:
        return  # another client finished first
    await revoke_lease(control, old.shared_lease)
    await revoke_lease(stores.payloads, old.payload_lease)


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


async def revoke_retired_lease(stores: ClientContext, meta: Meta) -> None:
    """Delete the copy of the payloads that an interrupted migration may have left."""
    if meta.retired_lease:
        await revoke_lease(stores.payloads, meta.retired_lease)


async def _copy_payloads(stores: ClientContext, old: int, new: int) -> None:
    payloads = stores.payloads
    names = sorted(set(await payloads.names(old)) - set(await payloads.names(new)))
    for start in range(0, len(names), _PAYLOADS_PER_CALL):
        await payloads.put(new, await payloads.get(old, names[start : start + _PAYLOADS_PER_CALL]))


async def _rebind_keys(stores: ClientContext, keys: ChannelKeys, meta: KeyValue, lease: int) -> None:
    """Bind all keys but `meta` to `lease`. No value can change while `meta` is unchanged: there are no members."""
    scan = PrefixScan(stores.control, f"{keys.root}/")
    while scan.has_more:
        items = [item for item in await scan.next() if item.lease == meta.lease and item.key != meta.key]
        for group in stores.limits.split(items, lambda item: len(item.value)):
            await stores.control.commit([_unchanged(meta)], [Put(one.key, one.value, lease=lease) for one in group])


def _unchanged(item: KeyValue) -> Compare:
    return Compare.unmodified(item.key, item.mod_revision)
