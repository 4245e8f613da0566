"""Put jobs into their channels.

In a channel, a job is a mapping of parameter names to serialized arguments, with the headers `id` and `at`.
"""

from __future__ import annotations

import json
from collections import defaultdict
from math import inf
from typing import TYPE_CHECKING, final

import trio

from actors._errors import ActorError
from actors._store_retry import StoreRetry
from actors.app._queues import (
    ENQUEUE_TIMEOUT,
    EnqueueRetry,
    JobQueues,
    failover_time,
    refusal_on_etcd,
)
from actors.app._registry._definition import CRON_PREFIX
from actors.mq import ChannelError, ChannelSettings, ClientClosed, Outgoing, PutInterrupted
from actors.mq._jobs._conversion import ID_HEADER, ORIGIN_HEADER, TIME_HEADER, TRACE_HEADER
from actors.mq._payload._codec import SECRET_HEADER
from leases import LeasesError, StoreUnavailable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors.app._queues import JobRequest
    from actors.app._registry._definition import Registry
    from actors.mq import ChannelClient, ChannelOptions, Producer


def channel_options(client: ChannelClient, channel: str, capacity: int) -> ChannelOptions:
    """Return the settings of a job's channel. A schedule's has one consumer at a time, so its runs cannot overlap."""
    is_schedule, ttl = channel.startswith(CRON_PREFIX), failover_time(client.stores.control)
    return {"kind": "mpsc" if is_schedule else "mpmc", "ttl": ttl, "retention": inf, "capacity": capacity}


@final
class ChannelQueues(JobQueues):
    """The producers of an app's channels. Each is opened when it is first needed, and again if it has closed."""

    def __init__(self, client: ChannelClient, registry: Registry) -> None:
        super().__init__(client)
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
        if request.lock:
            raise refusal_on_etcd(request)
        producer, cause = None, None
        with trio.move_on_after(within):
            try:
                producer = await self._producer(request.channel)
                headers, delay = _schedule(request, self.client.stores.clock.now())
                await producer.put(request.arguments, headers=headers, delay=delay, priority=request.priority)
                return
            except trio.Cancelled as cancelled:
                cause = cancelled.__cause__
                raise
            except (ChannelError, LeasesError) as error:
                raise request.failure(str(error), may_be_stored=_is_in_doubt(error.__cause__)) from error
        retry = EnqueueRetry([request], self._registry, self.client.stores.control.uid)
        retry.may_be_stored, retry.error = _is_in_doubt(cause), self._open_errors.get(request.channel)
        retry.is_full = producer is not None and producer.is_full_ and not retry.may_be_stored
        raise retry.timed_out() from retry.error

    async def enqueue_all(self, requests: Sequence[JobRequest]) -> list[str]:
        raise refusal_on_etcd(requests[0])

    async def put_some(self, requests: Sequence[JobRequest]) -> Sequence[int]:
        producer, now = await self._producer(requests[0].channel), self.client.stores.clock.now()
        scheduled = [(each, *_schedule(each, now)) for each in requests]
        await producer.put_many(
            [
                Outgoing(each.arguments, headers, delay=delay, priority=each.priority)
                for each, headers, delay in scheduled
            ]
        )
        return range(len(requests))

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
                except LeasesError as error:
                    if error.is_permanent_:
                        raise
                    self._open_errors[channel] = error
                    retry = retry or StoreRetry(self.client.stores, repr(channel), "enqueue jobs")
                    await retry.wait(error)
        return producer

    async def _open(self, channel: str) -> Producer:
        options = channel_options(self.client, channel, self._registry.capacity(channel))
        try:
            return await self.client.open_tolerant_producer_(channel, ChannelSettings.of(options))
        except ActorError as error:
            if isinstance(error, ChannelError):
                raise
            raise ClientClosed(self.client.stores.instance) from error  # The system is shutting down.


def _schedule(request: JobRequest, now: float) -> tuple[dict[str, str | float], float]:
    """Return a job's headers and delay."""
    at = now + request.delay if request.at is None else request.at
    headers: dict[str, str | float] = {ID_HEADER: request.id, TIME_HEADER: at}
    if request.module:
        headers[ORIGIN_HEADER] = request.module
    if isinstance(request.secret, str):
        headers[SECRET_HEADER] = request.secret
    if request.headers:
        headers[TRACE_HEADER] = json.dumps(request.headers)
    return headers, request.delay_left(now)


def _is_in_doubt(cause: BaseException | None) -> bool:
    return isinstance(cause, PutInterrupted) and cause.outcome == "unknown"
