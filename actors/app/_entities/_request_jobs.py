"""Serve the requests of processes that do not run the app. Each is a job in the queue `entity:TYPE`.

Every process that hosts the type serves that queue, even one that serves no other jobs. An attempt routes the request
like one of its own process, and returns the reply or the error as the job's result. The request has an ID, so a
repeated attempt applies nothing.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import trio

from actors._errors import ActorError, ActorStopped
from actors._supervision._backoff import Backoff
from actors.app._current import current_job
from actors.app._registry._definition import ENTITY_PREFIX, JobDefinition, Registry
from actors.app._registry._hooks import Tracing
from actors.app._retry import Retry
from actors.entities._for_app import Response, StoredRequest, error_response, path_of, stored_name_of
from actors.node import DeliveryUnknown, NotDelivered
from leases import LeasesError

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors.app._client._route import RunningApp

CONCURRENCY: Final = 1000
"""High, because a request that waits for a busy key must not delay those of other keys."""
CAPACITY: Final = 100_000
KEEP_REPLY: Final = 60.0
MAX_LOST_HOSTS: Final = 2
"""A request is not run again after this many processes have died with it, which it may have caused."""
TIMED_OUT: Final = error_response("it timed out on its host")
"""A host's deadline can be a little earlier than the caller's, so that nothing applies after the caller has gone."""


def request_jobs(registry: Registry, running: Callable[[], RunningApp]) -> list[JobDefinition]:
    """Return the jobs for all entity types of an app. Raises `InvalidSetting`."""
    jobs = (request_job(stored_name_of(factory), running) for factory in registry.entities.values())
    return [*{job.name: job for job in jobs}.values()]


def request_job(kind: str, running: Callable[[], RunningApp | None]) -> JobDefinition:
    """Return the job that carries the requests to an entity type."""

    async def serve(*, summary: str = "", request: StoredRequest) -> Response:
        """`summary` is for operators, who see `request` masked."""
        app = running()
        assert app is not None
        return await _serve(app, request)

    job = JobDefinition(
        name=ENTITY_PREFIX + re.sub(r"[^\w.-]", "_", kind)[:50],  # Types can share a queue.
        function=serve,
        retries=9,
        timeout=None,
        backoff=Backoff(0.05, max=1.0),
        concurrency=CONCURRENCY,
        capacity=CAPACITY,
        loop="trio",
        keep_result=KEEP_REPLY,
        is_request=True,
    )
    job.hooks.tracing = Tracing(None)
    return job


async def _serve(app: RunningApp, request: StoredRequest) -> Response:
    assert app.jobs is not None
    assert app.entities is not None
    began = trio.current_time()
    try:  # The store's clock decides when it expires, because those of two machines can differ.
        found = await app.jobs.control.find(current_job().id, with_arguments=False)
    except LeasesError as error:
        raise Retry(after=0.1, counts=False) from error
    if found is None or found.is_cancelled or (left := found.job.enqueued_at + request.timeout - found.now) <= 0:
        return error_response("it expired before a host could apply it")
    if (lost := found.job.crashes + request.is_repeat) >= MAX_LOST_HOSTS:
        return error_response("it is not run again, because its hosts keep dying; check whether its handler ends them")
    try:
        return Response(await app.entities.serve_(request, began + left, is_repeat=lost > 0))
    except (ActorError, ValueError, trio.TooSlowError) as error:
        if type(error) is trio.TooSlowError:
            return TIMED_OUT
        if app.system.stopping.is_set() and isinstance(error, (ActorStopped, NotDelivered, DeliveryUnknown)):
            raise ActorStopped(path_of((request.kind, request.key))) from error  # The job returns to its queue.
        return error_response(error.why if isinstance(error, DeliveryUnknown) else error)
