"""Call an entity from a process that does not run the app. Each request is a job in the queue `entity:TYPE`.

The caller stores the job and polls for its result. It opens no entity store, so it never owns a partition.

Every process that hosts the type serves that queue, even one that serves no other jobs. An attempt routes the request
like one of its own process, and returns the reply or the error as the job's result. The request has an ID, so a
repeated attempt applies nothing.
"""

from __future__ import annotations

import re
from contextlib import nullcontext, suppress
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any, Final, TypeVar, final

import attrs
import msgspec
import trio

from actors._core._reply import check_timeout
from actors._errors import ActorError, ActorStopped
from actors._supervision._backoff import Backoff
from actors.app._client._base import async_caller
from actors.app._current import current_job
from actors.app._framework import Framework
from actors.app._job import new_job_id
from actors.app._registry._definition import ENTITY_PREFIX, JobDefinition, Registry
from actors.app._registry._hooks import Tracing
from actors.app._retry import Retry
from actors.entities import EntityRef
from actors.entities._for_app import (
    GENERATED_ID_PREFIX,
    MAX_KEY_BYTES,
    MAX_VALUE_BYTES,
    EntityType,
    RequestExpired,
    Response,
    StoredRequest,
    TooManyRequests,
    decode_error,
    decode_reply,
    encode_request_id,
    encode_text,
    error_response,
    path_of,
    store_problem,
    stored_name_of,
)
from actors.node import DeliveryUnknown, NotDelivered
from leases import LeasesError, OutcomeUnknown, StoreUrlInvalid
from leases._jobs._control import UNFINISHED_STATES
from leases._jobs._values import NewJob

if TYPE_CHECKING:
    from collections.abc import Callable
    from datetime import timedelta

    from actors.app._client._base import Caller, Client, Command
    from actors.app._client._route import Route, RunningApp
    from actors.entities import EntitySettings
    from leases._jobs._control import JobDetails, QueueOverview
    from leases._jobs._values import WorkerRecord

CONCURRENCY: Final = 1000
"""High, because a request that waits for a busy key must not delay those of other keys."""
CAPACITY: Final = 100_000
KEEP_REPLY: Final = 60.0
MAX_LOST_HOSTS: Final = 2
"""A request is not run again after this many processes have died with it, which it may have caused."""
TIMED_OUT: Final = error_response("it timed out on its host")
"""A host's deadline can be a little earlier than the caller's, so that nothing applies after the caller has gone."""

M = TypeVar("M")
T = TypeVar("T")

# All in seconds.
MIN_POLL: Final = 0.002
MAX_POLL: Final = 0.25
"""A caller looks again after a tenth of the time that it has waited, within these limits."""
WATCH_HOST_AFTER: Final = 0.5
MAX_SILENCE: Final = 7.0
"""A host whose heartbeat has not changed for this long has missed one. Its request is then stored again, because the
rescue of its jobs would take most of the default timeout."""
LAST_CALL_TIME: Final = 1.0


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


@lru_cache(maxsize=256)
def _describe(factory: Callable[[], Any]) -> tuple[EntityType, JobDefinition]:
    entity_type = EntityType(factory, MAX_VALUE_BYTES)
    return entity_type, request_job(entity_type.name, lambda: None)


@final
class OnDemandRef(EntityRef[M]):
    """A ref that was made in a test or without the running app. Each call uses the app if it is running by then."""

    __slots__ = ("_app_route", "_job", "_settings")

    def __init__(self, route: Route, settings: EntitySettings, cls: type[object], key: str, /) -> None:  # pyright: ignore[reportMissingSuperCall]
        self._app_route = route
        self._settings = settings
        self._type, self._job = _describe(route.registry.entities[cls])
        self._entity = self._type.name, encode_text("An entity key", key, MAX_KEY_BYTES)

    def _scope(self) -> object:
        return self._app_route if (running := self._app_route.running()) is None else running.entities

    def _local(self) -> EntityRef[M] | None:
        if (running := self._app_route.started()) is None:
            return None
        if running.entities is None:
            name = running.registry.name
            raise RuntimeError(f"The entities of app {name!r} have not started yet. Call them from an actor.")
        return running.entities.ref(self._type.cls, self.key)

    def _request_blocking(
        self, method: str, msg: object, request_id: str | None, timeout: float | timedelta | None
    ) -> Any:
        if (local := self._local()) is not None:
            reply = local._request_blocking(method, msg, request_id, timeout)
            if (tester := self._app_route.override) is not None and tester.is_eager:
                tester.call_blocking(tester.run_follow_ups)
            return reply
        client = self._app_route.client()
        return client.call_blocking(partial(self._call, client, client.caller, msg, request_id, timeout))

    async def _request(self, msg: object, request_id: str | None, timeout: float | timedelta | None) -> Any:  # noqa: ASYNC109
        if (local := self._local()) is not None:
            reply = await local._request(msg, request_id, timeout)
            if (tester := self._app_route.override) is not None and tester.is_eager:
                await tester.call(tester.run_follow_ups)
            return reply
        return await self._call(self._app_route.client(), async_caller(), msg, request_id, timeout)

    async def _call(
        self, client: Client, caller: Caller, msg: object, request_id: str | None, within: float | timedelta | None
    ) -> Any:
        entity, settings = self._entity, self._settings
        message_type, data = self._type.encode_message(entity[1], msg)
        seconds = min(settings.timeout if within is None else check_timeout(within), settings.request_window)
        encoded = GENERATED_ID_PREFIX + new_job_id().encode() if request_id is None else encode_request_id(request_id)
        request = StoredRequest(*entity, message_type.name, data, encoded, seconds)
        response = await _PendingRequest(client, caller, self._job, request).wait()
        if response.code == "ok":
            return decode_reply(entity, message_type, response.data)
        error = decode_error(response, entity, msg, message_type.name)
        raise DeliveryUnknown(path_of(entity), error) if isinstance(error, str) else error


@final
class _PendingRequest:
    """One request, from its insert to its response."""

    def __init__(self, client: Client, caller: Caller, job: JobDefinition, request: StoredRequest) -> None:
        self._client = client
        self._caller = caller
        self._job = job
        self._request = request
        self._path = path_of((request.kind, request.key))
        self._id = new_job_id()
        self._began = caller.clock()
        self._deadline = self._began + request.timeout
        self._is_stored = self._may_be_stored = False
        self._heartbeats: dict[WorkerRecord, float] = {}
        """When the current heartbeat of its host was first seen. A restarted container can have two records."""

    async def wait(self) -> Response:
        """Return the response, waiting out outages. Raises the errors of `EntityRef.ask` that no host reports."""
        caller, status = self._caller, "no reply yet"
        try:
            while (now := caller.clock()) < self._deadline:
                try:
                    if (response := await self._step(now)) is not None:
                        return response
                    status = "no reply yet"
                except StoreUrlInvalid:
                    raise
                except LeasesError as error:
                    if error.is_permanent_:
                        cls = DeliveryUnknown if self._may_be_stored else NotDelivered
                        raise cls(self._path, str(error)) from error
                    status, self._heartbeats = store_problem(error), {}
                await caller.sleep(min(self._deadline - now, MAX_POLL, max(MIN_POLL, (now - self._began) / 10)))
        except (Exception, GeneratorExit):
            raise
        except BaseException:  # The caller was cancelled or interrupted.
            shield = trio.CancelScope(shield=True, relative_deadline=LAST_CALL_TIME)
            with shield if trio.lowlevel.in_trio_task() else nullcontext(), suppress(LeasesError):
                await self._cancel()  # noqa: ASYNC102 (shielded on Trio)
            raise
        return await self._expire(status)

    async def _step(self, now: float) -> Response | None:
        if not self._is_stored:
            await self._store(self._deadline - now)
            return None
        found = await self._find()
        if found is None or found.state not in UNFINISHED_STATES:
            response = self._response(found) if self._caller.clock() < self._deadline else None
            return None if response == TIMED_OUT else response
        if found.state == "running" and now > self._began + WATCH_HOST_AFTER and not self._request.is_repeat:
            hosts = [each for each in await self._hosts() if each.name == found.worker]
            self._heartbeats = {each: self._heartbeats.get(each, self._caller.clock()) for each in hosts}
            if not hosts or now - min(self._heartbeats.values()) > MAX_SILENCE:
                with suppress(LeasesError):
                    await self._cancel()
                self._request = attrs.evolve(self._request, is_repeat=True)
                self._id, self._is_stored = new_job_id(), False
        return None

    async def _store(self, seconds: float) -> None:
        job, doubt = self._job, self._may_be_stored
        summary = f"{self._request.message_type} for {self._path}"
        request = attrs.evolve(self._request, timeout=seconds)
        arguments = job.arguments.encode((), {"summary": summary, "request": request})
        row = NewJob(self._id, job.channel, msgspec.msgpack.encode(arguments), job.capacity, secret="request")
        try:
            self._may_be_stored = True
            self._is_stored = await self._caller.call(self._client, partial(self._client.insert_request, row, seconds))
        except LeasesError as error:
            self._may_be_stored = doubt or isinstance(error, OutcomeUnknown)
            raise
        if not (self._is_stored or doubt):
            raise TooManyRequests(self._path, job.capacity, job.capacity)

    def _response(self, found: JobDetails | None) -> Response:
        if found is None or found.state != "succeeded":
            reason = f"its job {self._id} is {'gone' if found is None else found.state}"
            raise (NotDelivered if self._never_ran(found) else DeliveryUnknown)(self._path, reason)
        response: Response = self._job.decode_result(self._id, found.result)
        return response

    def _never_ran(self, found: JobDetails | None) -> bool:
        is_withdrawn = found is not None and found.state == "cancelled" and found.started_at is None
        return is_withdrawn and not self._request.is_repeat

    async def _expire(self, status: str) -> Response:
        """Withdraw the request, and raise the error that says whether it can have been applied."""
        is_unsent = not self._may_be_stored
        if not is_unsent:
            with suppress(LeasesError):
                await self._cancel()
                found = await self._find()
                if found and found.state == "succeeded" and (response := self._response(found)).code != "retry":
                    return response
                if is_unsent := self._never_ran(found):
                    status = f"no host has taken it from the queue {self._job.name}; its hosts may be dead or blocked"
                if any(queue.is_paused for queue in await self._queue()):
                    status = f"an operator has paused the queue {self._job.name}"
                elif not await self._hosts():
                    start = " ".join(Framework.current.command("run", "MODULE:APP"))
                    app = self._client.registry.name
                    status = f"no process of app {app!r} hosts {self._request.kind}; start one with `{start}`"
        if is_unsent:
            raise RequestExpired(self._path, f"it timed out after {self._request.timeout:g} s: {status}")
        raise trio.TooSlowError(
            f"Request to entity {self._path} timed out and may have been applied. Last status: {status}"
        )

    async def _find(self) -> JobDetails | None:
        return await self._run(lambda control: control.find(self._id, with_arguments=False))

    async def _queue(self) -> list[QueueOverview]:
        return [*await self._run(lambda control: control.overview(self._job.channel, with_counts=False))]

    async def _hosts(self) -> list[WorkerRecord]:
        return [worker for queue in await self._queue() for worker in queue.workers]

    async def _cancel(self) -> None:
        await self._run(lambda control: control.cancel(self._job.channel, [self._id]))

    async def _run(self, command: Command[T]) -> T:
        return await self._caller.run(self._client, "Calling an entity", command)
