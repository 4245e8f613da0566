"""The actor that keeps a process's claims alive, rescues those of dead processes, and deletes old rows."""

from typing import Final, Never, final

import trio

from actors._model.core._inbox import Inbox, refuse_until_stopped
from actors._store_retry import CallRetry
from leases import LeasesError
from lifecycle._util._background import running
from lifecycle._util._logs import get_logger
lazy from actors._jobs.table._protocol import JobStore, WorkerSession
lazy from actors._store_context import StoreContext

lazy from ._fetcher import Fetcher
lazy from ._metrics import Counters

# All in seconds.
REPORT_DELAY: Final = 1.0
"""The store learns the number of finished jobs this soon, for the rate on the dashboard."""
CLEAN_UP_PAUSE: Final = 4.0
IDLE_CLEAN_UP: Final = 60.0

_DROPPED: Final = (
    "Dropped %d of the failed jobs of %s, because it has more than its max_dead_letters. Retry or discard the others."
)

_log = get_logger("tenure.mq")


@final
class Heartbeat:
    """An actor body. Its tasks are separate, so that a slow query delays no heartbeat."""

    def __init__(
        self, stores: StoreContext, jobs: JobStore, session: WorkerSession, fetcher: Fetcher, counters: Counters
    ) -> None:
        self._stores = stores
        self._jobs = jobs
        self._session = session
        self._fetcher = fetcher
        self._counters = counters
        self._has_finished = trio.Event()

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        async with running(self._beat, self._clean_up, self._read_backlogs):
            await refuse_until_stopped(inbox)

    async def _beat(self) -> None:
        fetcher, retry = self._fetcher, CallRetry(self._stores, "renew its claims of jobs")
        while True:
            if not retry.is_failing:
                with trio.move_on_after(self._session.beat_interval):
                    await self._counters.wait_for_finished()
                    await trio.sleep(REPORT_DELAY)
            # The counts of a call that fails are dropped, because a repeat could add them twice.
            finished, had_error = self._counters.take_finished(), fetcher.had_error or retry.is_failing
            fetcher.had_error = False
            if finished:
                self._has_finished.set()
            try:
                beat = await self._session.beat(finished, had_error=had_error)
            except LeasesError as error:
                await retry.wait(error)
                continue
            retry.reset()
            if not beat.is_member:
                fetcher.rejoin()
            if beat.rescued:
                text = "App %s returned %d jobs to their queues, because their process has died or lost the store."
                _log.warning(text, self._stores.cluster, beat.rescued)
                fetcher.hint(None)

    async def _clean_up(self) -> None:
        retry = CallRetry(self._stores, "delete old jobs")
        while True:
            with trio.move_on_after(max(IDLE_CLEAN_UP, self._session.beat_interval)):
                await self._has_finished.wait()
            self._has_finished, has_more = trio.Event(), True
            while has_more:
                began = trio.current_time()
                try:
                    dropped, has_more = await self._jobs.clean_up()
                except LeasesError as error:
                    await retry.wait(error)
                    break
                retry.reset()
                for queue, count in dropped.items():
                    _log.error(_DROPPED, count, queue)
                await trio.sleep(trio.current_time() - began)  # Other writers get half of the time.
            await trio.sleep(CLEAN_UP_PAUSE)

    async def _read_backlogs(self) -> None:
        await self._counters.read_backlogs(self._jobs, lambda: self._fetcher.has_backlog)
