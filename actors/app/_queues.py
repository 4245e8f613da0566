"""Put jobs into their channels, directly or from the outbox of the entities.

In a channel, a job is a mapping of parameter names to serialized arguments, with the headers `id` and `at`.
"""

from __future__ import annotations

from collections import defaultdict
from math import inf
from typing import TYPE_CHECKING, Final, final

import attrs
import msgspec
import trio

from actors._errors import ActorError
from actors.mq import ChannelError, ChannelSettings, ClientClosed, Outgoing, PayloadDamaged, PutInterrupted
from actors.mq._channel._retry import REFUSALS, StoreRetry
from actors.mq._payload._codec import SECRET_HEADER
from leases import InstantStore, LeasesError, NewerFormat, StoreUnavailable
from lifecycle._util._error_classes import exported_from
from lifecycle._util._struct import Struct

from ._definition import CRON_PREFIX, DEFAULT_CAPACITY

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors.mq import ChannelClient, ChannelOptions, Producer
    from leases import CoordinationStore

    from ._definition import Registry

ID_HEADER: Final = "id"
TIME_HEADER: Final = "at"

ENQUEUE_TIMEOUT: Final = 30.0

PERMANENT_ERRORS: Final = (*REFUSALS, NewerFormat)
"""Store errors that waiting does not fix."""


@exported_from("actors.app")
@attrs.define(eq=False)
class EnqueueFailed(ActorError):
    """The store did not confirm a job named `job`, because of `problem`.

    If `may_be_stored` is false, the job will not run, and it is safe to enqueue it again. Otherwise it may still run,
    with this `id`.
    """

    job: str
    id: str
    may_be_stored: bool
    problem: str

    def __str__(self) -> str:
        outcome = (
            f"The job may be stored, with id {self.id}, so enqueueing it again can run it twice."
            if self.may_be_stored
            else "The job was not stored, so it is safe to enqueue it again."
        )
        return f"Cannot enqueue {self.job}: {self.problem.rstrip('.')}. {outcome}"


class JobRequest(Struct, kw_only=True):
    """A job that is not in its channel yet. In MessagePack, this is its stored form in the outbox."""

    format: int = 1
    channel: str
    id: str
    arguments: dict[str, bytes]
    priority: int = 0
    delay: float = 0.0
    at: float | None = None
    """Its scheduled time, including the delay. None means that the delay counts from the put."""
    secret: str | msgspec.UnsetType = msgspec.UNSET
    """The parameters whose arguments may hold secrets, with commas."""

    def failure(self, problem: str, *, may_be_stored: bool = False) -> EnqueueFailed:
        """Return the error for its caller."""
        return EnqueueFailed(self.channel.removeprefix(CRON_PREFIX), self.id, may_be_stored, problem)

    def schedule(self, now: float) -> tuple[dict[str, str | float], float]:
        """Return its headers and delay. Only a delayed job waits for `at`, which may be from a clock that is ahead."""
        at = now + self.delay if self.at is None else self.at
        headers: dict[str, str | float] = {ID_HEADER: self.id, TIME_HEADER: at}
        if isinstance(self.secret, str):
            headers[SECRET_HEADER] = self.secret
        return headers, max(0.0, at - now) if self.delay else 0.0

    def outgoing(self, now: float) -> Outgoing:
        """Return it as a message."""
        headers, delay = self.schedule(now)
        return Outgoing(self.arguments, headers, delay=delay, priority=self.priority)


def failover_time(store: CoordinationStore) -> int:
    """Return the TTL of an app's leases, which leaves time to take over a dead process's work within 30 s.

    An in-memory store has no other process, and frequent renewals would slow down tests that skip days.
    """
    return 86_400 if isinstance(store, InstantStore) else 20


def channel_options(client: ChannelClient, channel: str, capacity: int) -> ChannelOptions:
    """Return the settings of a job's channel. A schedule's has one consumer at a time, so its runs cannot overlap."""
    is_schedule, ttl = channel.startswith(CRON_PREFIX), failover_time(client.stores.control)
    return {"kind": "mpsc" if is_schedule else "mpmc", "ttl": ttl, "retention": inf, "capacity": capacity}


@final
class JobQueues:
    """The producers of an app's channels. Each is opened when it is first needed, and again if it has closed."""

    def __init__(self, client: ChannelClient, registry: Registry) -> None:
        self.client: ChannelClient = client
        self._registry = registry
        self._producers: dict[str, Producer] = {}
        self._opening = defaultdict[str, trio.Lock](trio.Lock)
        self._open_errors: dict[str, LeasesError] = {}

    async def open_all(self) -> None:
        """Open the producers of all jobs, which is no longer possible during a shutdown. Raises store errors."""
        for job in self._registry.jobs.values():
            with trio.move_on_after(ENQUEUE_TIMEOUT) as scope:
                await self._producer(job.channel)
            if scope.cancelled_caught:
                uid, problem = self.client.stores.control.uid, f"no reply within {ENQUEUE_TIMEOUT:g} s"
                raise self._open_errors.get(job.channel) or StoreUnavailable(uid, "open", problem)

    async def enqueue(self, request: JobRequest, within: float = ENQUEUE_TIMEOUT) -> None:
        """Store a job, or give up after `within` seconds. Raises `EnqueueFailed`."""
        producer, cause = None, None
        with trio.move_on_after(within):
            try:
                producer = await self._producer(request.channel)
                headers, delay = request.schedule(self.client.stores.clock.now())
                await producer.put(request.arguments, headers=headers, delay=delay, priority=request.priority)
                return
            except trio.Cancelled as cancelled:
                cause = cancelled.__cause__
                raise
            except (ChannelError, LeasesError) as error:
                raise request.failure(str(error), may_be_stored=_is_in_doubt(error.__cause__)) from error
        if (failure := self._open_errors.get(request.channel)) is not None:
            problem = f"the store was unavailable for {ENQUEUE_TIMEOUT:g} s ({failure})"
        elif producer is not None and producer.is_full_ and not _is_in_doubt(cause):
            problem = f"its queue was full for {ENQUEUE_TIMEOUT:g} s. Start more workers, or raise the job's capacity="
        else:
            problem = f"the store {self.client.stores.control.uid} did not accept it within {ENQUEUE_TIMEOUT:g} s"
        raise request.failure(problem, may_be_stored=_is_in_doubt(cause)) from failure

    # The outbox of the entities uses these two methods of a `Producer`. It passes the jobs of one channel at a time.

    def deserialize_(self, data: bytes, _headers: object) -> JobRequest:
        try:
            request = msgspec.msgpack.decode(data, type=JobRequest)
        except msgspec.MsgspecError as error:
            raise PayloadDamaged(f"it is not a job ({error})") from error
        if request.format != 1:
            raise PayloadDamaged(f"the job has format {request.format}, which needs a newer Tenure", request.format)
        return request

    async def put_many(self, requests: Sequence[JobRequest]) -> None:
        producer, now = await self._producer(requests[0].channel), self.client.stores.clock.now()
        await producer.put_many([each.outgoing(now) for each in requests])

    async def _producer(self, channel: str) -> Producer:
        """Return an open producer, retrying through outages. Raises channel errors and permanent store errors."""
        retry = None
        while (producer := self._producers.get(channel)) is None or producer.is_closed:
            async with self._opening[channel]:
                if self._producers.get(channel) is not producer:
                    continue
                try:
                    self._producers[channel] = await self._open(channel)
                    self._open_errors.pop(channel, None)
                except PERMANENT_ERRORS:
                    raise
                except LeasesError as error:
                    self._open_errors[channel] = error
                    retry = retry or StoreRetry(self.client.stores, repr(channel), "enqueue jobs")
                    await retry.wait(error)
        return producer

    async def _open(self, channel: str) -> Producer:
        job = self._registry.jobs.get(channel.removeprefix(CRON_PREFIX))  # The outbox may hold a newer release's job.
        options = channel_options(self.client, channel, DEFAULT_CAPACITY if job is None else job.capacity)
        try:
            return await self.client.open_tolerant_producer_(channel, ChannelSettings.of(options))
        except ActorError as error:
            if isinstance(error, ChannelError):
                raise
            raise ClientClosed(self.client.stores.instance) from error  # The system is shutting down.


def _is_in_doubt(cause: BaseException | None) -> bool:
    return isinstance(cause, PutInterrupted) and cause.outcome == "unknown"
