"""Change the stored settings of a channel, and announce them to its running members.

Members watch only the member list, so each change of `Meta` also writes a copy to the key `ChannelKeys.settings`.
"""

from collections.abc import Mapping
from typing import Any, Final

from leases import Compare, CompareFailed, KeyValue, Put
from lifecycle._util._struct import replace

from ._records import Meta, encode_json
from ._retention import plan_migration
from ._settings import FOREVER
lazy from ._client_context import ClientContext
lazy from ._keys import ChannelKeys

CAPACITY_UNSET: Final = b"{}"
"""The first value of `ChannelKeys.settings` if a worker created the channel and stated no capacity.

The first producer or consumer that states one then sets it, so the order in which processes start does not matter.
"""


async def change_settings(
    context: ClientContext, keys: ChannelKeys, item: KeyValue, old: Meta, changes: Mapping[str, Any]
) -> Meta | None:
    """Apply `changes`, which are fields of `Meta`, and return the new record, or None if `item` is outdated.

    If the channel's lifetime changes, the record has a migration, which the next join completes.
    """
    keeps_default = old.has_default_retention and "retention" not in changes
    new = replace(old, **changes, empty_retention=(old.empty_retention or 0) if keeps_default else None)
    if "retention" not in changes and new.lifetime < old.lifetime:  # a lower `ttl` alone needs no new leases
        new = replace(new, retention=old.lifetime)
    if new.lifetime != old.lifetime:
        retention = changes.get("retention", FOREVER if keeps_default else new.lifetime)
        new = await plan_migration(context, replace(new, retention=old.lifetime), retention)
    record = encode_json(new)
    writes = [Put(key, record, lease=old.shared_lease) for key in (keys.meta, keys.settings)]
    try:
        await context.control.commit([Compare.unmodified(keys.meta, item.mod_revision)], writes)
    except CompareFailed:
        return None
    return new
