"""Take jobs from a caller to the store: through the running app, or else with blocking calls.

The second way is that of a Django worker or a script. A *batch* is stored in a transaction of its own, as a whole or
not at all. A job with a unique key is one too, because it may have to wait for another transaction.
"""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING, Final

import trio

from actors._errors import SystemStopped
from actors._supervision._backoff import Backoff
from leases import LeasesError, StoreUrlInvalid
from leases._jobs._blocking import blocking_store, no_fork
from lifecycle._util._environment import id_random, simulated_environment
from lifecycle._util._parse import normalize_url

from ._queues import ENQUEUE_TIMEOUT, EnqueueOutcome, refusal_on_etcd

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ._app import App
    from ._queues import JobQueues, JobRequest

_BACKOFF: Final = Backoff(0.01, max=0.5, jitter=0.2)


async def store_jobs(app: App, requests: Sequence[JobRequest], *, is_batch: bool = False) -> list[str]:
    """Store one job or a batch, from Trio or asyncio, and return the ids. Raises like `Job.enqueue`."""
    if (running := app.running_()) is not None:
        try:
            return await running.bridge.call(partial(_enqueue, running.queues, requests, is_batch))
        except SystemStopped as error:
            raise requests[0].failure("the app has stopped", may_be_stored=True) from error
    if trio.lowlevel.in_trio_task():
        return await trio.to_thread.run_sync(_store_without_app, app, requests, is_batch, abandon_on_cancel=True)
    import asyncio

    return await asyncio.to_thread(_store_without_app, app, requests, is_batch)


def store_jobs_blocking(app: App, requests: Sequence[JobRequest], method: str, *, is_batch: bool = False) -> list[str]:
    """Like `store_jobs`, but block. `method` is the name of the caller's async twin."""
    if (running := app.running_()) is None:
        return _store_without_app(app, requests, is_batch)
    if running.bridge.is_own_thread:
        raise RuntimeError(f"{method}_sync() would block the app's event loop. Use `await {method}(...)`.")
    try:
        return running.bridge.call_blocking(partial(_enqueue, running.queues, requests, is_batch))
    except SystemStopped as error:
        raise requests[0].failure("the app has stopped", may_be_stored=True) from error


async def _enqueue(queues: JobQueues, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
    if is_batch or requests[0].unique:
        return await queues.enqueue_all(requests)
    await queues.enqueue(requests[0])
    return [requests[0].id]


def _store_without_app(app: App, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
    if app.store_in_worker_ is not None:
        return app.store_in_worker_(requests, is_batch)
    store, registry, first = app.store_(), app.registry_, requests[0]
    if normalize_url(store).rstrip("/") == "embedded:" or simulated_environment() is not None:
        raise RuntimeError(
            f"App {app.name!r} is not running, and a job in an in-memory or simulated store would be lost. "
            "Enqueue it inside `async with app.open()`."
        )
    if (jobs := blocking_store(store, registry.name, registry)) is None:
        if is_batch or first.unique or first.lock:
            raise refusal_on_etcd(first)
        with no_fork:
            from ._channels._sender import enqueue_in_thread

        enqueue_in_thread(registry, store, first)
        return [first.id]
    outcome, deadline, tries = EnqueueOutcome(first, jobs.uid), time.monotonic() + ENQUEUE_TIMEOUT, 0
    while True:
        try:
            if is_batch or first.unique:
                inserted = jobs.insert_all([each.row(registry, time.time()) for each in requests], deadline)
                if not inserted.full_queue:
                    return inserted.ids
                outcome.batch_refused(requests, inserted.full_queue, registry)
            elif jobs.insert(first.row(registry, time.time()), deadline):
                return [first.id]
            else:
                outcome.refused()
        except StoreUrlInvalid:
            raise
        except LeasesError as error:
            outcome.failed(error)
        delay = _BACKOFF.delay(tries := tries + 1, id_random())
        if time.monotonic() + delay >= deadline:
            raise outcome.timed_out() from outcome.error
        time.sleep(delay)
