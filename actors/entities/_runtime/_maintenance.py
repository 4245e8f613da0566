"""Periodically delete expired replies and sample the store's backlog."""

from typing import Final

import trio

from leases import StoreError

lazy from ._context import EntityContext

INTERVAL: Final = 10.0
PURGE_BATCH: Final = 5000
"""Larger than a group commit, so that purging keeps up while the two alternate."""
MAX_BACKLOG_COUNT: Final = 100_000


async def maintain(context: EntityContext) -> None:
    """Run until cancelled. Every process may do this, because it changes nothing that a turn can see."""
    store, counters = context.store, context.counters
    seen = -1
    while True:
        purged = 0
        seen = await store.wait_for_change(seen)
        try:
            counters.due, counters.dead_letters = await store.backlog(context.clock.now(), MAX_BACKLOG_COUNT)
            purged = await store.purge_replies(PURGE_BATCH)
        except StoreError as error:
            context.store_failed("maintain the entity store", error)
            seen = -1
        else:
            context.store_succeeded("maintain the entity store")
        if purged or counters.due:
            seen = -1
        await trio.sleep(INTERVAL if purged < PURGE_BATCH else 0)
