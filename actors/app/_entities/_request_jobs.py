"""Serve the requests of processes that do not run the app. Each is a job in the queue `entity:TYPE`.

Every process that hosts the type serves that queue, even one that serves no other jobs. An attempt routes the request
like one of its own process, and returns the reply or the error as the job's result. The request has an ID, so a
repeated attempt applies nothing. The caller's side is `_on_demand_ref`.

Design: A request must not lose to a reminder that fell due while its caller was waiting for the store. So the job has a
header with the length of that wait. A time would depend on the caller's clock.
"""

import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import msgspec
import trio

from actors._errors import ActorError, ActorStopped
from actors._jobs._current import current_job
from actors._jobs._retry import Retry
from actors._jobs.registry._definition import ENTITY_PREFIX, JobDefinition, Registry
from actors._jobs.registry._hooks import Tracing
from actors._supervision._backoff import Backoff
from actors.entities._for_app import Response, StoredRequest, error_response, path_of, stored_name_of
from actors.node import DeliveryUnknown, NotDelivered
from leases import LeasesError
from lifecycle._util._struct import Struct
lazy from actors._jobs.client._route import RunningApp
lazy from actors._store_context import StoreContext

from ._request_blame import BlameRecords

CONCURRENCY: Final = 1000
"""High, because a request that waits for a busy key must not delay those of other keys."""
CAPACITY: Final = 100_000
KEEP_REPLY: Final = 60.0

# A host's deadline can be earlier than the caller's, so that nothing starts after the caller has gone.
EXPIRED: Final = error_response("it expired before a host could apply it")
TIMED_OUT: Final = error_response("it timed out on its host")


class _Headers(Struct):
    waited: float = 0.0
    """The seconds from the making of the request to the insert of its job."""


def request_headers(waited: float) -> str:
    """Return the headers of a job whose request was made `waited` seconds ago."""
    return msgspec.json.encode(_Headers(waited)).decode()


def request_jobs(registry: Registry, stores: StoreContext, running: Callable[[], RunningApp]) -> list[JobDefinition]:
    """Return the jobs for all entity types of an app. Raises `InvalidSetting`."""
    serve = partial(_serve, running, BlameRecords(stores))
    jobs = (request_job(stored_name_of(factory), serve) for factory in registry.entities.values())
    return [*{job.name: job for job in jobs}.values()]


def request_job(kind: str, handler: Callable[[StoredRequest], Awaitable[Response]] | None) -> JobDefinition:
    """Return the job that carries the requests to an entity type. A caller needs no `handler`."""

    async def serve(*, summary: str = "", request: StoredRequest) -> Response:
        """`summary` is for operators, who see `request` masked."""
        assert handler is not None
        return await handler(request)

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


async def _serve(running: Callable[[], RunningApp], records: BlameRecords, request: StoredRequest) -> Response:
    app, began = running(), trio.current_time()
    assert app.jobs is not None
    assert app.entities is not None
    try:  # The store's clock decides when it expires, because those of two machines can differ.
        found = await app.jobs.control.find(current_job().id, prefix=0)
        if found is None or found.is_cancelled:
            return EXPIRED
        blame = await records.read(request) if found.job.crashes or request.is_repeat else None
    except LeasesError as error:
        raise Retry(after=0.1, counts=False) from error
    if (left := min(found.job.enqueued_at, found.job.scheduled_at) + request.timeout - found.now) <= 0:
        return EXPIRED
    waited_for_store = msgspec.json.decode(found.job.headers or "{}", type=_Headers).waited
    waited = waited_for_store + max(0.0, found.now - found.job.enqueued_at)
    try:
        with records.recording(request, began + left) as record:
            return Response(await app.entities.serve_(request, waited, began + left, blame, record))
    except (ActorError, ValueError, trio.TooSlowError) as error:
        if type(error) is trio.TooSlowError:
            return TIMED_OUT
        if app.system.stopping.is_set() and isinstance(error, (ActorStopped, NotDelivered, DeliveryUnknown)):
            raise ActorStopped(path_of((request.kind, request.key))) from error  # The job returns to its queue.
        return error_response(error.why if isinstance(error, DeliveryUnknown) else error)
