"""Enqueue jobs from a process in which the app is not running, such as a Django worker or a script."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final

from actors._supervision._backoff import Backoff
from leases import LeasesError, StoreUrlInvalid
from leases._jobs._blocking import blocking_store, no_fork
from lifecycle._util._environment import id_random

from ._queues import ENQUEUE_TIMEOUT, EnqueueOutcome

if TYPE_CHECKING:
    from ._definition import Registry
    from ._queues import JobRequest

_BACKOFF: Final = Backoff(0.01, max=0.5, jitter=0.2)


def enqueue_without_app(registry: Registry, store: str, request: JobRequest) -> None:
    """Store a job, and block until it is durable. Raises `EnqueueFailed` and `StoreUrlInvalid`."""
    if (jobs := blocking_store(store, registry.name, registry)) is None:
        with no_fork:
            from ._channels._sender import enqueue_in_thread

        enqueue_in_thread(registry, store, request)
        return
    row, outcome = request.row(registry, time.time()), EnqueueOutcome(request, jobs.uid)
    deadline, tries = time.monotonic() + ENQUEUE_TIMEOUT, 0
    while True:
        try:
            if jobs.insert(row, deadline):
                return
            outcome.refused()
        except StoreUrlInvalid:
            raise
        except LeasesError as error:
            outcome.failed(error)
        delay = _BACKOFF.delay(tries := tries + 1, id_random())
        if time.monotonic() + delay >= deadline:
            raise outcome.timed_out() from outcome.error
        time.sleep(delay)
