"""Compose the parts that enqueue and serve an app's jobs in one process, and stop them in order.

At shutdown the workers stop first and all at once. The fetcher and the heartbeat outlast them, so that
results are written and no other process takes over a job or a schedule that is still running.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final, Never, final

import trio

from actors._jobs._queues import ENQUEUE_TIMEOUT
from actors._jobs.etcd._import._importer import Importer
from actors._jobs.table._values import QueueDeclaration, WorkerDeclaration
from actors._model.core._internals import core_of
from actors._model.stopping._infrastructure import SHUTDOWN_POLL_INTERVAL
from actors._model.stopping._slow_stop import internal_stop
from actors._model.supervision._child import Child
from actors._model.supervision._policy import one_for_one
from actors._store_retry import CallRetry
from actors._supervision._backoff import Backoff
from leases import LeasesError
from lifecycle._metrics._discovery import observed
from lifecycle._tasks._deadline import scope_until
from lifecycle._util._environment import id_random
from lifecycle._util._logs import get_logger
lazy from actors import Supervision, System
lazy from actors._jobs.attempt._attempts import Runner
lazy from actors._jobs.registry._definition import JobDefinition, Registry
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._store_context import StoreContext

from ._enqueuer import Enqueuer
from ._fetcher import Fetcher
from ._heartbeat import Heartbeat
from ._slots import Slots, Threads
from ._worker import JobWorker

_STRATEGY: Final = one_for_one(max_restarts=1000, within=5.0, backoff=Backoff(0.01, max=2.0))

STOP_MARGIN: Final = 0.25
"""Seconds before the work deadline at which the fetcher and the heartbeat stop, so that they need not be killed."""
LEAVE_TIMEOUT: Final = 5.0
"""Seconds for the last calls, unless a shutdown has results to write, which it tries until its deadline."""

_log = get_logger("tenure.mq")


@final
class Engine:
    """An app's use of the job table in this process. `fetcher` is None if it serves no jobs.

    An app without jobs does not create the table, so `jobs` can be None.
    """

    def __init__(self, system: System, stores: StoreContext, jobs: JobStore | None, registry: Registry) -> None:
        self.queues: Enqueuer = Enqueuer(stores, jobs, registry)
        self._counters = self.queues.counters
        self.fetcher: Fetcher | None = None
        self._system = system
        self._stores = stores
        self._jobs = jobs
        self._registry = registry
        self._workers: list[JobWorker] = []

    def worker(self, job: JobDefinition, runner: Runner) -> JobWorker:
        """Return the actor body for one of the served jobs."""
        assert self.fetcher is not None
        self._workers.append(JobWorker(job, self.fetcher, self._stores, self._counters, runner))
        return self._workers[-1]

    @asynccontextmanager
    async def running(self, served: Sequence[JobDefinition], threads: int | None) -> AsyncGenerator[None]:
        """Run the actors under the workers, which must have stopped when the block ends. Raises store errors."""
        async with AsyncExitStack() as stack:
            stack.enter_context(observed("channels", self._counters))
            if (jobs := self._jobs) is not None:
                await self._declare(jobs, served)
                children = await self._serving(stack, jobs, served, threads) if served else []
                supervision = await self._system.supervise(_STRATEGY, *children, name=f"{self._registry.name} jobs")
                supervision.before_stop_(self._outlast_workers)
                stack.push_async_callback(self._stop, supervision)
            yield

    async def _declare(self, jobs: JobStore, served: Sequence[JobDefinition]) -> None:
        queues: list[QueueDeclaration] = []
        names = {job.name for job in served}
        for job in self._registry.jobs.values():
            queues.append(QueueDeclaration(job.channel, job.capacity, job.max_running, job.name in names))
            self._counters.of(job.channel)
        retry, deadline = CallRetry(self._stores, "create its queues"), trio.current_time() + ENQUEUE_TIMEOUT
        while True:
            try:
                await jobs.declare(queues)
            except LeasesError as error:
                if error.is_permanent_ or trio.current_time() >= deadline:
                    raise
                await retry.wait(error)
            else:
                retry.reset()
                return

    async def _serving(
        self, stack: AsyncExitStack, jobs: JobStore, served: Sequence[JobDefinition], setting: int | None
    ) -> list[Child[Never]]:
        slots = [Slots(job) for job in served]
        threads = Threads.of(setting, slots)
        most = min(threads.limit, sum(each.concurrency for each in slots if each.is_limited))
        names = tuple(each.queue for each in slots)
        limits = {job.channel: job.max_running for job in served}
        gaps = {job.channel: job.start_gap for job in served if job.start_gap}
        worker = WorkerDeclaration(id_random().getrandbits(62) + 1, self._stores.instance, names, most, limits, gaps)
        session = await stack.enter_async_context(jobs.worker(worker))
        self.fetcher = fetcher = Fetcher(self._system, self._stores, session, slots, threads, self._counters)
        self.queues.on_stored = fetcher.hint
        for name in names:
            self._counters.of(name).consumers = 1
        heartbeat = Heartbeat(self._stores, jobs, session, fetcher, self._counters)
        within, children = core_of(self._system).within_, list[Child[Never]]()
        if imported := [job for job in served if not job.is_request]:
            children.append(Child(Importer(self._stores, jobs, imported), name="importer"))
        return [
            *children,
            Child(heartbeat, name="heartbeat", shutdown=within),
            Child(fetcher, name="fetcher", shutdown=within),
        ]

    async def _outlast_workers(self) -> None:
        system, fetcher = self._system, self.fetcher
        if fetcher is None or not system.stopping.is_set():
            return
        for worker in self._workers:
            worker.stop()
        # A system within another runtime gets its own, earlier deadline only after it has begun to stop.
        while fetcher.has_claims and trio.current_time() < system.deadline.work - STOP_MARGIN:  # noqa: ASYNC110
            await trio.sleep(SHUTDOWN_POLL_INTERVAL)

    async def _stop(self, supervision: Supervision) -> None:
        system, fetcher, began = self._system, self.fetcher, trio.current_time()

        def limit() -> float:
            # The rest is for closing the store.
            last = system.deadline.return_by_((system.deadline.work + system.deadline.end) / 2)
            has_results = fetcher is not None and fetcher.has_claims and system.stopping.is_set()
            return last if has_results else min(last, began + LEAVE_TIMEOUT)

        with trio.CancelScope(shield=True):
            with internal_stop():
                with scope_until(system.deadline, limit):
                    await supervision.stop()
                await supervision.ref.kill()
            if fetcher is not None:
                with scope_until(system.deadline, limit):
                    await self._leave(fetcher)
                if fetcher.has_claims:
                    text = "App %s stops without having settled all of its jobs, so those will run again."
                    _log.warning(text, self._stores.cluster)

    async def _leave(self, fetcher: Fetcher) -> None:
        retry = CallRetry(self._stores, "write the results of its last jobs")
        while True:
            try:
                await fetcher.leave()
                retry.reset()
            except LeasesError as error:
                if fetcher.has_claims:
                    await retry.wait(error)
                    continue
            return
