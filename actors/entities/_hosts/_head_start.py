"""Give the requests that an outage has held up a head start on the reminders that fell due meanwhile.

Requests are not stored, so an owner cannot see those that wait in other processes. After an outage of the store, it
therefore delivers no stored message until every other host has renewed and the job table has no waiting request.
`_overdue` then orders what has arrived.

Invariants:

- The wait is bounded: by `MAX_WAIT` for a silent host, and by `MAX_ROUNDS` for a store that keeps failing.
- It delays only stored messages for entities, and the requests that must follow a reminder.

Rejected:

- Delivering a reminder at once if a request waits for it. An earlier request of another process may still be coming.
- Waiting for a silent host until its TTL has passed. It may be dead, and with a cluster's TTL, the requests behind the
  reminders would time out.
- Storing each request before it is sent. That is impossible during the outage.
"""

from collections.abc import Callable, Mapping
from typing import Final, final

import trio

lazy from actors.entities._runtime._context import EntityContext
lazy from actors.entities._runtime._partitions import PartitionTable

lazy from ._placement import Host

# All in seconds.
RECONNECT_TIME: Final = 1.0
"""For the processes that do not run the app to store their requests. The store has no list of those processes."""
MAX_WAIT: Final = 5.0
"""The longest further wait for a host or the job table."""
RESEND_TIME: Final = 1.0
"""For a request to get from a host that has reconnected to its entity."""
POLL_INTERVAL: Final = 0.25
AFTER_TAKEOVER: Final = 2.0
"""The head start in the partitions of a lost host. The others notice the loss at their own renewals."""
AFTER_HANDOVER: Final = 0.5
"""The head start in a partition that a live host has passed on. Hosts with waiting requests poll more often."""

MAX_ROUNDS: Final = 3


@final
class HeadStart:
    """Ends `PartitionTable.is_recovering`. `others` returns the other hosts as of the last renewal."""

    def __init__(
        self, context: EntityContext, partitions: PartitionTable, others: Callable[[], Mapping[str, Host]]
    ) -> None:
        self._context = context
        self._partitions = partitions
        self._others = others

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled. Reports `started` once it knows whether requests have waited for this host."""
        partitions = self._partitions
        if await self._context.has_stored_requests():
            partitions.note_outage()
        task_status.started()
        while True:
            while not partitions.is_recovering:
                await partitions.outage_noted.wait()
            await self._wait_for_store()
            for _ in range(MAX_ROUNDS):
                outages = partitions.outages
                await self._wait_for_requests()
                if partitions.outages == outages:
                    break
                await self._wait_for_store()  # Also after the last round, or the reminders could not run.
            partitions.is_recovering = False
            self._context.wake_dispatcher()

    async def _wait_for_store(self) -> None:
        await self._partitions.wait_for_renewal()
        while self._partitions.failures:
            await self._partitions.wait_for_renewal()

    async def _wait_for_requests(self) -> None:
        stamps = {host.id: host.stamp for host in self._others().values()}  # They may be from before the outage.

        def has_silent_host() -> bool:
            return any(host.stamp == stamps.get(host.id) for host in self._others().values())

        await trio.sleep(RECONNECT_TIME)
        with trio.move_on_after(MAX_WAIT):
            while has_silent_host() or await self._context.has_stored_requests():  # noqa: ASYNC110 (polls the store)
                await trio.sleep(POLL_INTERVAL)
        await trio.sleep(RESEND_TIME)
