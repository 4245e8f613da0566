"""Take jobs from a caller to the store: on its connection, through the running app, or else with blocking calls.

The last way is that of a web process or a script. A *batch* is stored in a transaction of its own, as a whole or
not at all. A job with a unique key is one too, because it may have to wait for another transaction.
"""

from __future__ import annotations

import sys
import time
from functools import partial
from typing import TYPE_CHECKING, Final

from actors._errors import InvalidSetting, SystemStopped
from actors._supervision._backoff import Backoff
from actors.app._framework import Framework
from actors.app._queues import ENQUEUE_TIMEOUT, EnqueueOutcome, refusal_on_etcd
from leases import LeasesError, StoreError, StoreUrlInvalid
from leases._jobs._blocking import blocking_store, close_stores, no_fork
from leases._jobs._control import run_blocking
from lifecycle._util._environment import id_random, simulated_environment
from lifecycle._util._parse import is_postgres_url
from lifecycle._util._redact import redact

from ._drivers import check_in_test
from ._route import in_thread, is_under_test, running_app, running_elsewhere, store_on_demand, store_url

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors.app._app import App
    from actors.app._queues import JobQueues, JobRequest

    from ._borrowed import Inserter

_BACKOFF: Final = Backoff(0.01, max=0.5, jitter=0.2)


async def store_jobs(
    app: App, requests: Sequence[JobRequest], connection: object = None, *, is_batch: bool = False
) -> list[str]:
    """Store one job or a batch, from Trio or asyncio, and return the ids. Raises like `Job.enqueue`."""
    if connection is not None:
        if not is_under_test(app):
            return await inserter_of(app).store(requests, connection, is_async=True)
        check_in_test(connection, is_async=True)
    if (running := running_app(app)) is not None:
        try:
            return await running.bridge.call(partial(_enqueue, running.queues, requests, is_batch))
        except SystemStopped as error:
            raise requests[0].failure("the app has stopped", may_be_stored=True) from error
    return await in_thread(partial(_store_without_app, app, requests, is_batch))


def store_jobs_blocking(
    app: App, requests: Sequence[JobRequest], connection: object, method: str, *, is_batch: bool = False
) -> list[str]:
    """Like `store_jobs`, but block. `method` is the name of the caller's async twin."""
    running = running_elsewhere(app, method)
    if is_under_test(app):
        check_in_test(connection, is_async=False)
    else:
        try:
            connection = Framework.current.transaction(app) if connection is None else connection
        except StoreError as error:
            raise requests[0].failure(str(error)) from error
        if connection is not None:
            return run_blocking(inserter_of(app).store(requests, connection, is_async=False))
    if running is None:
        return _store_without_app(app, requests, is_batch)
    try:
        return running.bridge.call_blocking(partial(_enqueue, running.queues, requests, is_batch))
    except SystemStopped as error:
        raise requests[0].failure("the app has stopped", may_be_stored=True) from error


def inserter_of(app: App) -> Inserter:
    """Return what stores an app's jobs on its callers' connections. Raises `InvalidSetting` and `StoreUrlInvalid`."""
    url, inserter = store_url(app), app.inserter_
    if inserter is None or inserter.url != url:
        if not is_postgres_url(url) or simulated_environment() is not None:
            raise InvalidSetting(
                f"connection= needs a PostgreSQL store, but app {app.name!r} uses {redact(url, brief=True)}. Enqueue "
                "after the commit, without connection=. In a test, use `with app.testing()`."
            )
        blocking_store(url, app.name, app.registry_)  # It checks the URL and the driver, and does not connect.
        with no_fork:
            from ._borrowed import Inserter

        inserter = app.inserter_ = Inserter(app, url)
    return inserter


def disconnect(app: App) -> None:
    """See `App.disconnect`."""
    close_stores(app.registry_)
    app.inserter_ = None
    if (on_etcd := sys.modules.get("actors.app._channels._sender")) is not None:
        on_etcd.close_senders(app.registry_)


async def _enqueue(queues: JobQueues, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
    if is_batch or requests[0].unique:
        return await queues.enqueue_all(requests)
    await queues.enqueue(requests[0])
    return [requests[0].id]


def _store_without_app(app: App, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
    if app.store_in_worker_ is not None:
        return app.store_in_worker_(requests, is_batch)
    registry, first = app.registry_, requests[0]
    if (jobs := store_on_demand(app, "A job would be lost in")) is None:
        if is_batch or first.unique or first.lock:
            raise refusal_on_etcd(first)
        with no_fork:
            from actors.app._channels._sender import enqueue_in_thread

        enqueue_in_thread(registry, app.store_(), first)
        return [first.id]
    outcome, deadline, tries = EnqueueOutcome(first, jobs.uid), time.monotonic() + ENQUEUE_TIMEOUT, 0
    while True:
        now = time.time() + (0.0 if app.tester_ is None else app.tester_.store_.ahead)
        try:
            if is_batch or first.unique:
                inserted = jobs.insert_all([each.row(registry, now) for each in requests], deadline)
                if not inserted.full_queue:
                    return inserted.ids
                outcome.batch_refused(requests, inserted.full_queue, registry)
            elif jobs.insert(first.row(registry, now), deadline):
                return [first.id]
            else:
                outcome.refused()
        except StoreUrlInvalid:
            raise
        except LeasesError as error:
            outcome.failed(error)
        if outcome.is_full and is_under_test(app):  # No worker will make room.
            raise outcome.full()
        delay = _BACKOFF.delay(tries := tries + 1, id_random())
        if time.monotonic() + delay >= deadline:
            raise outcome.timed_out() from outcome.error
        time.sleep(delay)
