"""Copy the records in which an app's cron schedules keep their progress."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from actors.mq._channel._limits import PrefixScan
from actors.mq._jobs._conversion import CRON_PREFIX
from leases import NO_LEASE, Compare, Put

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from leases import CoordinationStore

_RECORD_KEY: Final = re.compile(r"apps/([^/]+)/schedules/([^/]+)")


async def read_schedules(store: CoordinationStore, app: str | None, queue: str | None = None) -> dict[str, bytes]:
    """Return the records of all apps, of one, or of its one queue, by key."""
    scan, found = PrefixScan(store, "apps/" if app is None else f"apps/{app}/schedules/"), dict[str, bytes]()
    while scan.has_more:
        for item in await scan.next():
            if item.lease == NO_LEASE and (owner := _queue_of(item.key)) and queue in (None, owner[1]):
                found[item.key] = item.value
    return found


async def write_schedules(
    store: CoordinationStore, records: Mapping[str, bytes], new: Collection[tuple[str, str | None]]
) -> None:
    """Write the records of the `new` queues, which are pairs of an app and a name, and those that are missing.

    The target may have run another schedule since an earlier copy, and an older record would repeat its ticks.
    """
    for key, value in records.items():
        await store.transact([] if _queue_of(key) in new else [Compare.absent(key)], [Put(key, value, lease=NO_LEASE)])


def _queue_of(key: str) -> tuple[str, str] | None:
    match = _RECORD_KEY.fullmatch(key)
    return None if match is None else (match[1], CRON_PREFIX + match[2])
