"""Call an entity from a process that does not run the app: store the request as a job, and poll for its result.

The caller opens no entity store, so it never owns a partition. The hosts' side is `_request_jobs`.

Design: An insert can reach the store long after it was sent, so the timeout starts at the job's `scheduled_at`, which
is the caller's estimate of the store's time. Each poll corrects the estimate. If the first was too early, the request
expires on its host while the caller still waits, and the caller stores it again.
"""

from collections.abc import Callable
from contextlib import nullcontext, suppress
from datetime import timedelta
from functools import lru_cache, partial
from typing import Any, Final, final

import attrs
import msgspec
import trio

from actors._jobs._framework import Framework
from actors._jobs.client._base import Caller, CallTimedOut, Client, Command, async_caller
from actors._jobs.table._control import UNFINISHED_STATES, JobDetails, QueueOverview
from actors._jobs.table._values import NewJob, WorkerRecord
from actors._model.core._reply import check_timeout
from actors.app._job import new_job_id
from actors.entities import EntityRef
from actors.entities._for_app import (
    GENERATED_ID_PREFIX,
    MAX_KEY_BYTES,
    EntityType,
    RequestExpired,
    Response,
    StoredRequest,
    TooManyRequests,
    decode_error,
    decode_reply,
    encode_request_id,
    encode_text,
    path_of,
    store_problem,
)
from actors.node import DeliveryUnknown, NotDelivered
from leases import LeasesError, OutcomeUnknown, StoreUrlInvalid
from lifecycle._util._environment import wall_time
lazy from actors._jobs.client._route import Route
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors.entities import EntitySettings

from ._request_jobs import EXPIRED, TIMED_OUT, request_headers, request_job

MAX_REPEATS: Final = 4
"""The maximum number of resubmissions: three for the owners that a fatal request can stop, and one for clock skew."""

# All in seconds.
MIN_POLL: Final = 0.002
MAX_POLL: Final = 0.25
"""A caller looks again after a tenth of the time that it has waited, within these limits."""
WATCH_HOST_AFTER: Final = 0.5
MAX_SILENCE: Final = 7.0
"""A host whose heartbeat has not changed for this long has missed one. Its request is then stored again, because the
rescue of its jobs would take most of the default timeout."""
MIN_CALL_TIME: Final = 0.5
"""A call to the store gets this long even if the deadline is closer, or the request is being withdrawn."""

_STORE_ERRORS: Final = (LeasesError, CallTimedOut)


@lru_cache(maxsize=256)
def describe(factory: Callable[[], Any]) -> tuple[EntityType, JobDefinition]:
    """Return an entity type and the job of its requests. Raises like `EntityType`."""
    entity_type = EntityType(factory)
    return entity_type, request_job(entity_type.name, None)


@final
class OnDemandRef[M](EntityRef[M]):
    """A ref that was made in a test or without the running app. Each call uses the app if it is running by then."""

    __slots__ = ("_app_route", "_job", "_settings")

    def __init__(self, route: Route, settings: EntitySettings, cls: type[object], key: str, /) -> None:  # pyright: ignore[reportMissingSuperCall]
        self._app_route = route
        self._settings = settings
        self._type, self._job = describe(route.registry.entities[cls])
        self._entity = self._type.name, encode_text("An entity key", key, MAX_KEY_BYTES)

    def _scope(self) -> object:
        return self._app_route if (running := self._app_route.running()) is None else running.entities

    def _local(self) -> EntityRef[M] | None:
        if (running := self._app_route.started()) is None or not running.hosts(self._type.cls):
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
        if (tester := self._app_route.override) is not None:
            await tester.wait_until_started()
        if (local := self._local()) is not None:
            reply = await local._request(msg, request_id, timeout)
            if tester is not None and tester.is_eager:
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
        self._repeats = 0
        self._heartbeats: dict[WorkerRecord, float] = {}
        """When the current heartbeat of its host was first seen. A restarted container can have two records."""

    async def wait(self) -> Response:
        """Return the response, waiting out outages. Raises the errors of `EntityRef.ask` that no host reports."""
        caller, problem = self._caller, ""
        try:
            while (now := caller.clock()) < self._deadline:
                try:
                    if (response := await self._step(now)) is not None:
                        return response
                    problem = ""
                except StoreUrlInvalid:
                    raise
                except LeasesError as error:
                    if error.is_permanent_:
                        cls = DeliveryUnknown if self._may_be_stored else NotDelivered
                        raise cls(self._path, str(error)) from error
                    problem, self._heartbeats = store_problem(error), {}
                except CallTimedOut:
                    problem = problem or "the store is unavailable: it does not respond"
                left = max(0.0, self._deadline - caller.clock())
                await caller.sleep(min(left, MAX_POLL, max(MIN_POLL, (now - self._began) / 10)))
        except Exception, GeneratorExit:
            raise
        except BaseException:  # The caller was cancelled or interrupted.
            with trio.CancelScope(shield=True) if trio.lowlevel.in_trio_task() else nullcontext():
                await self._abandon()  # noqa: ASYNC102 (shielded on Trio)
            raise
        return await self._expire(problem)

    async def _step(self, now: float) -> Response | None:
        if not self._is_stored:
            await self._store()
            return None
        found = await self._find()
        if found is None or found.state not in UNFINISHED_STATES:
            response = self._response(found) if (left := self._deadline - self._caller.clock()) > 0 else None
            if response not in (EXPIRED, TIMED_OUT):
                return response
            if left > MAX_POLL and self._repeats < MAX_REPEATS:
                self._repeat(may_have_run=response == TIMED_OUT or found is None or found.job.crashes > 0)
        elif found.state == "running" and now > self._began + WATCH_HOST_AFTER and self._repeats < MAX_REPEATS:
            hosts = [host for queue in await self._queue() for host in queue.workers if host.name == found.worker]
            self._heartbeats = {each: self._heartbeats.get(each, self._caller.clock()) for each in hosts}
            if not hosts or now - min(self._heartbeats.values()) > MAX_SILENCE:
                with suppress(*_STORE_ERRORS):
                    await self._cancel()
                self._repeat(may_have_run=True)
        return None

    def _repeat(self, *, may_have_run: bool) -> None:
        """Make the next step store the request as a new job."""
        self._request = attrs.evolve(self._request, is_repeat=self._request.is_repeat or may_have_run)
        self._id, self._is_stored, self._heartbeats = new_job_id(), False, {}
        self._repeats += 1

    async def _store(self) -> None:
        job, client, doubt = self._job, self._client, self._may_be_stored
        now, left = wall_time() + client.clock_offset, max(0.0, self._deadline - self._caller.clock())
        summary = f"{self._request.message_type} for {self._path}"
        request = attrs.evolve(self._request, timeout=left)
        arguments = msgspec.msgpack.encode(job.arguments.encode((), {"summary": summary, "request": request}))
        row = NewJob(self._id, job.channel, arguments, job.capacity, scheduled_at=now, secret="request")
        if (waited := self._caller.clock() - self._began) >= MIN_POLL:  # An earlier insert has failed.
            row = row._replace(headers=request_headers(waited))
        try:
            self._may_be_stored = True
            insert = partial(client.insert_request, row, left)
            self._is_stored = await self._caller.call(client, insert, max(left, MIN_CALL_TIME))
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

    async def _abandon(self) -> None:
        """Withdraw the request of a caller that leaves before its deadline."""
        self._deadline = self._caller.clock()
        if self._may_be_stored:
            with suppress(*_STORE_ERRORS):
                if not self._is_stored:  # An expired job takes the id, so that an insert in flight stores nothing.
                    await self._store()
                await self._cancel()

    async def _expire(self, problem: str) -> Response:
        """Withdraw the request unless the store has a `problem`, and raise the error that says whether it has run."""
        is_unsent, status = not self._may_be_stored, problem or "no reply yet"
        if not (is_unsent or problem):
            with suppress(*_STORE_ERRORS):
                await self._cancel()
                found = await self._find()
                if found and found.state == "succeeded" and (response := self._response(found)).code != "retry":
                    return response
                if is_unsent := self._never_ran(found):
                    status = f"no host has taken it from the queue {self._job.name}; its hosts may be dead or blocked"
                queues = await self._queue()
                if any(queue.is_paused for queue in queues):
                    status = f"an operator has paused the queue {self._job.name}"
                elif not any(queue.workers for queue in queues):
                    start = " ".join(Framework.current.command("run", "MODULE:APP"))
                    app = self._client.registry.name
                    status = f"no process of app {app!r} hosts {self._request.kind}; start one with `{start}`"
        if is_unsent:
            raise RequestExpired(self._path, f"it timed out after {self._request.timeout:g} s: {status}")
        raise trio.TooSlowError(
            f"Request to entity {self._path} timed out and may have been applied. Last status: {status}"
        )

    async def _find(self) -> JobDetails | None:
        if (found := await self._run(lambda control: control.find(self._id, prefix=0))) is not None:
            self._client.clock_offset = found.now - wall_time()
        return found

    async def _queue(self) -> list[QueueOverview]:
        return [*await self._run(lambda control: control.overview(self._job.channel, with_counts=False))]

    async def _cancel(self) -> None:
        await self._run(lambda control: control.cancel(self._job.channel, [self._id]))

    async def _run[T](self, command: Command[T]) -> T:
        seconds = max(self._deadline - self._caller.clock(), MIN_CALL_TIME)
        return await self._caller.run(self._client, "Calling an entity", command, seconds)
