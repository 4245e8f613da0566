"""Tell `tenure jobs` and the dashboard in which processes `pause_on` has paused a job.

Each process pauses by itself, so only it knows. It keeps an empty key in the store meanwhile. The key has a short
lease, so that the report of a process that has died or lost the store ends by itself. No worker reads these keys.
"""

from collections.abc import Iterable
from math import inf
from typing import Final, NamedTuple

import trio

from actors._store_retry import CallRetry
from leases import LeasesError
lazy from actors._store_context import StoreContext
lazy from actors._workers._pause import Pause
lazy from leases import CoordinationStore

# All in seconds.
TTL: Final = 20
RENEW_AFTER: Final = 10.0
MIN_INTERVAL: Final = 1.0
"""A worker can pause and resume much more often than operators need to know."""


def _prefix(app: str) -> str:
    return f"apps/{app}/outages/"


def _key(app: str, queue: str, process: str) -> str:
    return f"{_prefix(app)}{queue}/{process}"


async def report_pauses(stores: StoreContext, queue: str, pause: Pause) -> None:
    """Keep this process's key for a queue up to date, until cancelled."""
    store, key = stores.control, _key(stores.cluster, queue, stores.instance)
    retry = CallRetry(stores, "report whether pause_on has paused a job")
    while True:
        changed, is_paused = pause.changed, pause.outage.is_paused
        try:
            if is_paused:  # With a new lease each time, a lost one needs no handling.
                await store.put(key, b"", lease=(await store.grant(TTL)).id)
            else:  # also at the start, because an earlier worker with this name may have left it
                await store.delete(key)
        except LeasesError as error:
            await retry.wait(error)
            continue
        retry.reset()
        with trio.move_on_after(RENEW_AFTER if is_paused else inf):
            await trio.sleep(MIN_INTERVAL)
            await changed.wait()


class PauseReports(NamedTuple):
    """The keys that an app's processes have written."""

    app: str
    keys: frozenset[str]

    def among(self, queue: str, live_processes: Iterable[str]) -> tuple[str, ...]:
        """Return those that are paused. A process that has stopped leaves its key behind until the lease ends."""
        return tuple(each for each in live_processes if _key(self.app, queue, each) in self.keys)


async def read_pauses(store: CoordinationStore, app: str) -> PauseReports:
    """Return the current reports. Raises store errors."""
    return PauseReports(app, frozenset(item.key for item in (await store.range(_prefix(app), keys_only=True)).items))
