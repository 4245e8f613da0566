"""Carry the settings that an operator gave a job's channel over to its queue, and back."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import msgspec

from actors.app._queues import failover_time
from actors.mq._channel._settings import DEFAULT_DEAD_LETTERS, DEFAULT_DELIVERIES
from actors.mq._jobs._transfers import Marker, marker_key
from leases import NO_LEASE, Compare, Put

if TYPE_CHECKING:
    from actors.mq import ChannelSettings
    from actors.mq._channel._client_context import ClientContext
    from leases._jobs._protocol import JobStore
    from leases._jobs._values import QueueRecord

_ONLY_STORED: Final = {
    "capacity_bytes": None,
    "max_deliveries": DEFAULT_DELIVERIES,
    "dead_letter_policy": "drop_oldest",
}
"""With their defaults, besides `ttl`. The capacity is not carried, because each worker sets it from the code."""


async def import_settings(stores: ClientContext, table: JobStore, queue: str, settings: ChannelSettings) -> None:
    """Give an existing queue those of its channel's settings that are not defaults, unless that was done before."""
    key = marker_key(stores.cluster, queue)
    if await stores.control.get(key) is not None:
        return
    defaults = {**_ONLY_STORED, "ttl": failover_time(stores.control)}
    others = {name: value for name, default in defaults.items() if (value := getattr(settings, name)) != default}
    max_failed = None if settings.max_dead_letters == DEFAULT_DEAD_LETTERS else settings.max_dead_letters
    if others or max_failed is not None:
        text = msgspec.json.encode(others).decode() if others else None
        await table.configure(queue, max_failed=max_failed, settings=text)
    await stores.control.transact([Compare.absent(key)], [Put(key, msgspec.json.encode(Marker()), lease=NO_LEASE)])


def exported_settings(queue: QueueRecord, channel: ChannelSettings, dead_letters: int) -> dict[str, Any]:
    """Return the settings to change in a queue's channel, which already has `dead_letters`."""
    stored = msgspec.json.decode(queue.settings or "{}", type=dict[str, Any])
    wanted = {name: stored[name] for name in (*_ONLY_STORED, "ttl") if name in stored}
    failed = queue.failed + dead_letters
    if queue.max_failed is not None:
        wanted["max_dead_letters"] = queue.max_failed
    elif failed >= (channel.max_dead_letters or 0):  # The next failure there would drop the surplus.
        wanted["max_dead_letters"] = failed + DEFAULT_DEAD_LETTERS
    return {name: value for name, value in wanted.items() if value != getattr(channel, name)}
