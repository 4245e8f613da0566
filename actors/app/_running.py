"""Compose the actor tree of an app in one process.

Actors start first and stop last, because jobs, schedules and singletons may use them. A `Singleton` runs its child only
while it holds a distributed lock.
"""

from __future__ import annotations

import socket
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Any, Final, Never, cast, final

import attrs
import trio

from actors._core._inbox import Inbox
from actors._core._recovery import record_crash
from actors._core._ref import Ref
from actors._errors import ActorStopped, StartFailed, SystemStopped
from actors._supervision._backoff import Backoff
from actors._supervision._child import Child
from actors._supervision._policy import one_for_one
from actors.mq import open_channels
from leases import Leases, LeasesError
from leases._jobs._protocol import open_job_store
from lifecycle._metrics._discovery import observed
from lifecycle._util._address import split_host_port
from lifecycle._util._environment import id_random, simulated_environment
from lifecycle._util._logs import get_logger
from lifecycle._util._rate_limited_log import RateLimitedLog

from ._around_run import holding
from ._bridge import Bridge, BridgedRef
from ._queues import JobQueues, failover_time, needs_table
from ._scheduler import Scheduler
from ._status import JobMonitor

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Iterator
    from contextlib import AbstractContextManager

    from actors import ActorContext, System
    from actors.entities import Entities
    from actors.mq import ChannelClient, Producer
    from actors.node import Cluster
    from leases._jobs._manual import ManualStore
    from leases._jobs._protocol import JobStore

    from ._children._pool import ChildPool
    from ._definition import JobDefinition, Registry
    from ._import._importer import Importer
    from ._settings import AppSettings

_log = get_logger("tenure.app")

KEEP_RESTARTING: Final = one_for_one(max_restarts=1_000_000, within=5.0, backoff=Backoff(0.1, max=30.0, jitter=0.2))
"""The strategy of an app. An actor that keeps crashing must not take the jobs and the web server down with it."""

_RETRY: Final = Backoff(0.1, max=5.0, jitter=0.2)
_STABLE_AFTER: Final = 30.0


@attrs.define(eq=False)
class RunningApp:
    """The parts of a running app that its public methods use."""

    system: System
    bridge: Bridge
    queues: JobQueues
    url: str = attrs.field(repr=False)
    jobs: JobStore | None
    """The job table, or None if jobs are channel messages."""
    entities: Entities | None = None
    actors: dict[str, Ref[Any]] = attrs.field(factory=dict[str, Ref[Any]])


@asynccontextmanager
async def serve(
    system: System,
    registry: Registry,
    settings: AppSettings,
    url: str,
    served: frozenset[str] | None,
    test_store: ManualStore | None,
    announce: Callable[[RunningApp], AbstractContextManager[None]],
) -> AsyncGenerator[None, None]:
    """Run an app in `system` around a block, which should drain the system before it ends.

    `announce` makes the app's public methods use it. That precedes the start of the actors, which may call them.
    """
    if not (registry.jobs or registry.actors or registry.entities):
        text = "App %r has no jobs, schedules, entities or actors. Import the modules that register them."
        _log.warning(text, registry.name)
    async with AsyncExitStack() as stack:
        # The hooks are left last, so that a slow one cannot keep the results of jobs from being written.
        hooks = registry.hooks
        entries = [await stack.enter_async_context(holding(system, hook, hooks.loop)) for hook in hooks.around_run]
        client = await stack.enter_async_context(open_channels(url, cluster=registry.name, system=system))
        leases = Leases(client.stores.control, client.stores.manager, client.stores.hub)
        if test_store is None:  # An app without jobs creates no tables, which its role may not be allowed to do.
            jobs = await open_job_store(client.stores.control, registry.name, create=bool(registry.jobs))
        else:
            jobs = test_store.jobs
            client.stores.clock.set_ahead(test_store.ahead)
        in_children = [job for job in registry.served_jobs(served) if job.process and not _has_virtual_time()]
        pool = None
        if in_children:
            from ._children._pool import ChildPool

            pool = ChildPool(system, registry, settings.imports, url, settings.recycle_after)
        queues, worker_of, importer = await _start_engine(
            stack, system, client, jobs, registry, served, settings.threads
        )
        app = RunningApp(system, Bridge(system.name), queues, url, jobs)
        stack.enter_context(announce(app))
        monitor = JobMonitor(client, registry.jobs)
        stack.enter_context(system.showing_("jobs", monitor))
        stack.enter_context(observed("jobs", monitor))

        def worker(job: JobDefinition) -> Any:
            body = worker_of(pool, job)
            body.durations_ = monitor.durations[job.name]
            if hasattr(body, "stack_of"):  # Only the job table lists running jobs.
                monitor.stacks[job.name] = body.stack_of
            return body

        for enter in entries:
            await enter()
        cluster = None
        if settings.address:
            cluster = _cluster(registry.name, settings.address, settings, leases)
            # The channel client already runs the first two children, which renew leases and follow watches.
            membership = await system.supervise(one_for_one(), *cluster.children()[2:], name=f"{registry.name} cluster")
            stack.push_async_callback(_end, membership.ref.stop)
        if registry.entities:
            from actors.entities import open_entities

            entities = open_entities(
                system,
                *registry.entities.values(),
                store=url,
                cluster=cluster,
                channels={registry.outbox: cast("Producer", app.queues)},
                settings=settings.entities,
            )
            app.entities = await stack.enter_async_context(entities)
            app.entities.serve_app_(app.bridge.call)
        supervision = await system.supervise(KEEP_RESTARTING, name="app")
        stack.push_async_callback(_end, supervision.ref.kill)  # After an error, before the stores close.
        try:
            if pool is not None:
                await supervision.start(Child(pool, name="child processes", shutdown=system.within_))
                await pool.check(in_children)
            for name, actor in registry.actors.items():
                if not actor.is_singleton:
                    app.actors[name] = BridgedRef(await supervision.start(actor.child), app.bridge)
            # They stop in reverse order, so a long job does not delay a singleton's handover. Each may take the whole
            # shutdown timeout, and not only its share, before the actors that it uses stop.
            for name, body in _background_actors(registry, served, worker, queues, leases, importer):
                await supervision.start(Child(body, name=name, shutdown=system.within_))
        except (ActorStopped, SystemStopped):
            if not system.stopping.is_set():  # After a signal, the jobs that have started must be able to finish.
                raise
        yield


def _has_virtual_time() -> bool:
    """Return whether this is a simulation, or a test whose clock would not wait for a child process."""
    return (
        simulated_environment() is not None or getattr(trio.lowlevel.current_clock(), "autojump_threshold", inf) < inf
    )


async def _start_engine(
    stack: AsyncExitStack,
    system: System,
    client: ChannelClient,
    jobs: JobStore | None,
    registry: Registry,
    served: frozenset[str] | None,
    threads: int | None,
) -> tuple[JobQueues, Callable[[ChildPool | None, JobDefinition], Any], Importer | None]:
    """Return the app's queues, a function that returns the body of a job's worker, and the importer if one runs."""
    if jobs is not None:
        from ._table._engine import Engine

        engine = Engine(system, client, jobs, registry)
        await stack.enter_async_context(engine.running(registry.served_jobs(served), threads))
        return engine.queues, engine.worker, engine.importer
    if threads is not None and registry.jobs:
        raise needs_table(f"threads={threads}", ", or remove threads and TENURE_THREADS and set each job's concurrency")
    for job in registry.jobs.values():
        if job.global_concurrency is not None:
            raise needs_table(f"global_concurrency= of job {job.name}", ", or serve that job in only one process")
        if job.keep_result is not None:
            raise needs_table(f"keep_result= of job {job.name}", ", or keep the result in an entity")
    from ._channels._queues import ChannelQueues
    from ._channels._worker import JobWorker

    queues = ChannelQueues(client, registry)
    await queues.open_all()
    return queues, partial(JobWorker, client), None


def _background_actors(
    registry: Registry,
    served: frozenset[str] | None,
    worker_of: Callable[[JobDefinition], Any],
    queues: JobQueues,
    leases: Leases,
    importer: Importer | None,
) -> Iterator[tuple[str, Any]]:
    """Yield the name and the body of each worker, scheduler and singleton, in start order."""
    jobs = registry.served_jobs(served)
    for job in jobs:
        yield job.name, worker_of(job)
    for job in jobs:
        if job.cron is not None:
            yield f"{job.name} schedule", Scheduler(job, queues, leases, importer)
    for name, actor in registry.served_actors(served).items():
        if actor.is_singleton:
            yield name, Singleton(actor.child, leases, registry.name)


def _cluster(app: str, address: str, settings: AppSettings, leases: Leases) -> Cluster:
    from actors.node import Cluster, Node, NodeSettings

    if not address.startswith("unix:") and split_host_port(address.removeprefix("tcp://")) is None:
        address = f"{address}:0"
    environment = simulated_environment()
    host = socket.gethostname()[:40] if environment is None else environment.name.replace(":", "-")
    # Containers can share a host name and a process id.
    name = f"{host}-{id_random().randbytes(4).hex()}"
    node = NodeSettings(name, listen=[address], cluster=app, token=settings.token or b"", **settings.link_options)
    return Cluster(Node(node), leases)


async def _end(stop: Callable[[], Any]) -> None:
    with trio.CancelScope(shield=True):  # The shutdown deadline bounds it.
        await stop()


@final
class Singleton:
    """An actor body that waits for a distributed lock, and supervises `child` while it holds it."""

    def __init__(self, child: Child[Any], leases: Leases, app: str) -> None:
        self._child = child
        self._claim = leases.claim(f"apps/{app}/singletons/{child.name}", ttl=failover_time(leases.store))
        self._warnings = RateLimitedLog("tenure.app", singleton=child.name)
        self._stopping = trio.Event()
        self._is_holding = False

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        self._stopping = trio.Event()
        message: object
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._compete, inbox.context)
            async for message in inbox:
                inbox.refuse(message)
            self._stopping.set()
            if not self._is_holding:
                nursery.cancel_scope.cancel()

    async def _compete(self, context: ActorContext[Never]) -> None:
        failures = 0
        while not self._stopping.is_set():
            began = trio.current_time()
            try:
                async with self._claim.hold():
                    await self._run_child(context)
            except (SystemStopped, ActorStopped):
                return
            except (LeasesError, StartFailed) as error:  # The lock is free again, so another process can try.
                text = "Singleton %s is not running in this process, which will try again: %s"
                cause = error.__cause__ if isinstance(error, StartFailed) else None
                self._warnings.warning(type(error).__name__, text, self._child.name, error, exc_info=cause)
                record_crash(context.cell_, error if cause is None else cause)
                failures = 1 if trio.current_time() - began > _STABLE_AFTER else failures + 1
                with trio.move_on_after(_RETRY.delay(failures, context.system.random)):
                    await self._stopping.wait()

    async def _run_child(self, context: ActorContext[Never]) -> None:
        """Return when the child has terminated. It is killed if the lock is lost, which cancels this call."""
        supervision = await context.supervise(KEEP_RESTARTING, self._child, name="active")
        self._is_holding = True
        try:
            await self._stopping.wait()
            await supervision.stop()
        finally:
            self._is_holding = False
            with context.cleanup():
                await supervision.ref.kill()  # noqa: ASYNC102 (shielded)
