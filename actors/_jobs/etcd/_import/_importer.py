"""The actor that moves jobs from their channels into the table: when a worker starts, and then at an interval.

A store with a job table has jobs in channels after `tenure channels --copy-to` from etcd, after
`tenure migrate --jobs-to-channels`, and if it is older than its table.

Invariants:

- It takes only sub-channels without an owner, so it takes no message that a consumer is handling.
- It touches only the channels of jobs that this process serves, because any other channel may not be a job's.

Rejected: A single pass at the start. Another process may hold a channel's lock then and die, and a paused
`--jobs-to-channels` may hold rows later. Those jobs would wait for the next start of a worker.
"""

from collections.abc import Iterable
from typing import Final, Never, final

import trio

from actors._errors import ActorError
from actors._jobs.etcd._names import channel_ids
from actors._jobs.table._transfers import sources
from actors._model.core._inbox import Inbox, refuse_until_stopped
from actors._store_retry import CallRetry
from leases import InstantStore, LeasesError
from lifecycle._util._background import running
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._store_context import StoreContext

lazy from ._transfer import import_queue  # Most stores have no channels, and this imports `actors.mq`.

INTERVAL: Final = 30.0
"""Seconds between passes. A pass takes two store calls if no job has a channel."""

MAX_HEAD_START: Final = 5.0
"""Seconds for which a starting process imports a backlog before it runs any of it, so that priorities apply to all."""


@final
class Importer:
    """An actor body for the `jobs` that a process serves. Its start waits for the first pass or `MAX_HEAD_START`."""

    def __init__(self, stores: StoreContext, table: JobStore, jobs: Iterable[JobDefinition]) -> None:
        self._stores, self._table = stores, table
        self._jobs = {job.channel: job for job in jobs}
        self._has_made_pass = trio.Event()

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        async with running(self._repeat):
            with trio.move_on_after(MAX_HEAD_START):
                await self._has_made_pass.wait()
            await refuse_until_stopped(inbox)

    async def _repeat(self) -> None:
        retry = CallRetry(self._stores, "move jobs from channels into the job table")
        while True:
            error = await self._make_pass()
            self._has_made_pass.set()
            if error is not None:
                await retry.wait(error)
                continue
            retry.reset()
            if isinstance(self._stores.control, InstantStore):  # which has no other process, and skips days in tests
                return
            await trio.sleep(INTERVAL)

    async def _make_pass(self) -> LeasesError | ActorError | None:
        """Import each queue and return the last error, so that one damaged channel does not hold up the others."""
        try:
            channels = await channel_ids(self._stores)
            held = {each.source for each in await self._table.held()}
        except LeasesError as error:
            return error
        failure = None
        for queue, job in self._jobs.items():
            is_interrupted = not held.isdisjoint(sources(queue))
            if queue in channels or is_interrupted:
                try:
                    await import_queue(self._stores, self._table, job, channels.get(queue), is_interrupted)
                except (LeasesError, ActorError) as error:
                    failure = error
        return failure
