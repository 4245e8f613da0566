"""The default retention: a channel lasts while it has members or messages, and expires after it was left empty.

The store does all the expiring, so that nothing has to run later. While it is in use, the channel has the leases of
`retention=math.inf`. The last member to leave an empty channel migrates it to short leases, and the next member to join
migrates it back. A channel that was stored without a retention has short leases too, and migrates in the same way.

A migration ends every member's deliveries, so the one to short leases begins only while there are no members. The one
to long leases waits for nobody. Members that it finds are normally dead, and no later moment would be certain to come.

No transaction can require that a prefix is empty. So the leaving member first records a *tentative* migration, which
every join has to withdraw, and then looks at the members and messages again. That migration keeps the long leases'
retention, so it grants no lease that a withdrawal would leave behind.
"""

from typing import Final

from leases import Compare, KeyValue, LeasesError, Put
from lifecycle._util._logs import get_logger
from lifecycle._util._shielded_cleanup import shielded_cleanup
from lifecycle._util._struct import replace

from ._records import Meta, encode_json, read
from ._retention import finish_migration, plan_migration
from ._settings import FOREVER, needs_long_leases
lazy from ._client_context import ClientContext
lazy from ._keys import ChannelKeys

RELEASE_WITHIN: Final = 3.0
"""Seconds that a leaving member has to find a channel empty and migrate it to short leases."""

_MAX_ATTEMPTS: Final = 3

_log = get_logger("tenure.mq")


def with_stated_retention(meta: Meta, retention: int) -> Meta:
    """Return a channel's record after a member has stated `retention`, apart from any migration that this needs.

    A member never shortens the time for which messages are kept, unless the channel was stored without a retention.
    """
    if meta.empty_retention is None:
        return meta if meta.retention is not None else replace(meta, retention=min(retention, meta.ttl))
    return replace(meta, empty_retention=None if retention == FOREVER else max(retention, meta.empty_retention))


async def begin_keeping(context: ClientContext, item: KeyValue, meta: Meta) -> KeyValue | None:
    """Begin the migration to long leases. Return the new record, or None if `item` is outdated."""
    meta = replace(meta, empty_retention=meta.empty_retention or 0)
    return await replace_meta(context, item, await plan_migration(context, meta, FOREVER))


async def withdraw_migration(context: ClientContext, item: KeyValue, meta: Meta) -> None:
    """Remove the tentative migration in `meta`, unless `item` is outdated."""
    assert meta.migration is not None
    await replace_meta(context, item, replace(meta, migration=None, payload_store=meta.migration.payload_store))


async def replace_meta(context: ClientContext, item: KeyValue, meta: Meta) -> KeyValue | None:
    """Overwrite a channel's record and return the new one, or None if `item` is outdated."""
    record, unchanged = encode_json(meta), Compare.unmodified(item.key, item.mod_revision)
    result = await context.control.transact([unchanged], [Put(item.key, record, lease=item.lease)])
    if not result.succeeded:
        return None
    return replace(item, value=record, mod_revision=result.revision, version=item.version + 1)


async def _has_members(context: ClientContext, keys: ChannelKeys) -> bool:
    """Return whether a channel has members. It first removes those whose process is known to have exited."""
    members = [item for item in (await context.control.range(keys.roster)).items if item.key.startswith(keys.members)]
    monitor = context.peer_monitor
    dead = [] if monitor is None else await monitor.remove_dead(members, includes_producers=True)
    return bool({item.lease for item in members} - {item.lease for item in dead})


async def migrate_after_leaving(context: ClientContext, keys: ChannelKeys, own: Meta, name: str) -> None:
    """If no member is left, let an empty channel expire. `own` is the member's record of it.

    Shielded and limited in time. A failure is logged.
    """
    problem = f"no reply within {RELEASE_WITHIN:g} s or by the shutdown deadline"
    with shielded_cleanup(RELEASE_WITHIN):
        try:
            for _ in range(_MAX_ATTEMPTS):
                if await _migrate_if_unused(context, keys, own):
                    break
            return
        except LeasesError as error:
            problem = str(error)
    _log.warning("Left channel %s, but could not let it expire in case it is empty: %s", name, problem)


async def _migrate_if_unused(context: ClientContext, keys: ChannelKeys, own: Meta) -> bool:
    """Return False to be called again."""
    if await _has_messages(context, keys):
        return True
    item = await context.control.get(keys.meta)
    if item is None:
        return True
    meta = read(Meta, context.control.uid, item)
    is_same_channel = (meta.name, meta.since) == (own.name, own.since)  # A restored store may reuse the id.
    is_kept_by_default = meta.has_default_retention and not needs_long_leases(meta) and meta.migration is None
    if not is_same_channel or not is_kept_by_default or await _has_members(context, keys):
        return True
    return await _release(context, keys, item, meta)


async def _release(context: ClientContext, keys: ChannelKeys, item: KeyValue, meta: Meta) -> bool:
    """Migrate to short leases. Return False if the channel turns out to be in use.

    A member that leaves meanwhile sees a migration and does nothing, so the caller then has to look again.
    """
    tentative = await plan_migration(context, meta, FOREVER, is_tentative=True)
    marked = await replace_meta(context, item, tentative)
    if marked is None:
        return True
    if await _has_members(context, keys) or await _has_messages(context, keys):
        await withdraw_migration(context, marked, tentative)
        return False
    planned = await plan_migration(context, meta, max(meta.ttl, meta.empty_retention or 0))
    if (begun := await replace_meta(context, marked, planned)) is not None:
        await finish_migration(context, keys, begun, planned)
    return True


async def _has_messages(context: ClientContext, keys: ChannelKeys) -> bool:
    return bool((await context.control.range(keys.logs, limit=1, keys_only=True)).items)
