"""The way back: move an app's jobs from the table into channels, which can be copied to etcd."""

from collections.abc import Iterable
from contextlib import suppress
from itertools import product
from typing import Final

import attrs
import trio

from actors._errors import ActorError
from actors._jobs.etcd._queues import channel_options
from actors._jobs.registry._definition import ENTITY_PREFIX
from actors._jobs.table._open import open_job_store
from actors._jobs.table._transfers import sources
from actors._jobs.table._values import UNFINISHED, WORKER_TTL, QueueRecord, StoredJob
from actors.mq import ChannelClient, ChannelSettings, open_channels
from actors.mq._transfer._lock import LockLost, hold_transfer_lock
lazy from actors._jobs.table._protocol import JobStore
lazy from leases import CoordinationStore

from ._transfer import Transfer, exported_settings, import_settings

LOCK_TIMEOUT: Final = 60.0
"""Seconds to wait for a channel's lock, which a killed process keeps until its lease ends."""

_POLL_INTERVAL: Final = 0.5
_PAGE: Final = 1000


class ExportRefused(ActorError):
    """The jobs cannot be moved now. The message says why, and what to do."""


@attrs.frozen
class ExportedQueue:
    """The numbers of unfinished and of failed jobs that were moved."""

    app: str
    queue: str
    unfinished: int
    failed: int


async def export_jobs(store: CoordinationStore, app: str | None) -> list[ExportedQueue]:
    """Move the jobs of one app, or of all, into their channels. After an error or a kill it is safe to call again.

    Raises `ExportRefused` while a worker is alive or jobs are being enqueued, and channel and store errors.
    """
    if (first := await open_job_store(store, app or "", create=False)) is None:
        return []
    apps = await first.apps()
    if app is not None and app not in apps and apps:
        raise ExportRefused(f"The store has no job queues of app {app!r}. Its apps are: {', '.join(apps)}.")
    found = {name: await open_job_store(store, name, create=False) for name in apps if app in (None, name)}
    tables = {name: table for name, table in found.items() if table is not None}
    for name, table in tables.items():
        _refuse_workers(name, queues := await table.queues())
        await _refuse_awaited_jobs(name, table, queues)
    exported: list[ExportedQueue] = []
    for name, table in tables.items():
        async with open_channels(store, cluster=name) as client:
            held = {each.source for each in await table.held()}
            exported += [
                ExportedQueue(name, queue.name, *await _export_queue(client, table, queue))
                for queue in await table.queues()
                if _has_jobs(queue) or queue.max_failed or queue.settings or not held.isdisjoint(sources(queue.name))
            ]
        _refuse_workers(name, queues := await table.queues())  # One that has started meanwhile imports the jobs again.
        if left := [queue.name for queue in queues if _has_jobs(queue)]:
            raise ExportRefused(
                f"App {name!r} has new jobs in {', '.join(left)}. Stop the processes that enqueue them, and run the "
                "command again."
            )
    return [each for each in exported if each.unfinished or each.failed]


def _has_jobs(queue: QueueRecord) -> bool:
    """Requests to entities stay behind, and expire."""
    return bool(queue.unfinished or queue.failed) and not queue.name.startswith(ENTITY_PREFIX)


async def _refuse_awaited_jobs(app: str, table: JobStore, queues: Iterable[QueueRecord]) -> None:
    """In a channel, a job would never send its `JobEnded`. A failed one has sent it already."""
    for queue, state in product(queues, UNFINISHED):
        page: list[StoredJob] = []
        while page := await table.page(queue.name, state, _PAGE, page[-1] if page else None):
            if ids := [job.id for job in page if job.entity]:
                raise ExportRefused(
                    f"Entities of app {app!r} are waiting for the JobEnded of unfinished {queue.name} jobs, such as "
                    f"{', '.join(ids[:3])}, which a channel cannot send. Let those jobs end, or cancel them."
                )


def _refuse_workers(app: str, queues: Iterable[QueueRecord]) -> None:
    if names := sorted({worker.name for queue in queues for worker in queue.workers}):
        raise ExportRefused(
            f"App {app!r} has running workers: {', '.join(names)}. Stop them and run the command again. A worker that "
            f"was killed counts as running for {WORKER_TTL:g} s."
        )


async def _export_queue(client: ChannelClient, table: JobStore, queue: QueueRecord) -> list[int]:
    stores, name = client.stores, queue.name
    options = channel_options(stores, name, queue.capacity)
    wanted = ChannelSettings.of(options)

    # This comes first, because it can move the channel to new leases, which ends every membership.
    await (await client.open_tolerant_producer_(name, wanted)).aclose()
    channel = await client.channel(name)
    if channel.settings is not None:
        await import_settings(stores, table, name, channel.settings)
        if changes := exported_settings(queue, channel.settings, channel.dead_letters.messages):
            await client.configure(name, **changes)
    deadline = trio.current_time() + LOCK_TIMEOUT
    while trio.current_time() < deadline:
        with suppress(LockLost):
            async with hold_transfer_lock(stores, name, wanted) as lock:
                transfer = Transfer(table, name, lock)
                await transfer.recover()
                return await transfer.export()
        _refuse_workers(stores.cluster, await table.queues(name))
        await trio.sleep(_POLL_INTERVAL)
    raise ExportRefused(f"Another process is moving the jobs of {name!r}. Stop it and run the command again.")
