"""Put jobs into their channels.

In a channel, a job is a mapping of parameter names to serialized arguments, with the headers `id` and `at`.
"""

import json
import threading
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import suppress
from contextvars import Context
from functools import partial
from math import inf
from typing import Any, Final, cast, final

import trio

from actors._errors import ActorError
from actors._jobs._queues import (
    ENQUEUE_TIMEOUT,
    EnqueueRetry,
    JobQueues,
    JobRequest,
    failover_time,
    refusal_on_etcd,
)
from actors._jobs.registry._definition import CRON_PREFIX, JobDefinition, Registry
from actors._store_retry import StoreRetry
from actors.aio._bridge import Bridge
from actors.mq import (
    ChannelClient,
    ChannelError,
    ChannelNotFound,
    ChannelOptions,
    ChannelSettings,
    ClientClosed,
    PayloadDamaged,
    Producer,
    PutInterrupted,
    open_channels,
)
from actors.mq._job_queues._conversion import ID_HEADER, ORIGIN_HEADER, TIME_HEADER, TRACE_HEADER
from actors.mq._payload._codec import SECRET_HEADER
from leases import LeasesError, StoreUnavailable
from lifecycle._util._environment import id_random
from lifecycle._util._fork import hold_during_fork
from lifecycle._util._logs import get_logger
lazy from actors._store_context import StoreContext

IDLE_TIMEOUT: Final = 60.0
_POLL_INTERVAL: Final = 0.05
"""Seconds between checks of whether to end. Python has no public hook that runs before it waits for threads."""

_log = get_logger("tenure.app")

_lock = threading.Lock()
"""Guards `_senders` and their use counts. It is held during a fork."""
_senders: Final[dict[tuple[Registry, str], _Sender]] = {}


def channel_options(stores: StoreContext, channel: str, capacity: int) -> ChannelOptions:
    """Return the settings of a job's channel. A schedule's has one consumer at a time, so its runs cannot overlap."""
    is_schedule, ttl = channel.startswith(CRON_PREFIX), failover_time(stores.control)
    return {"kind": "mpsc" if is_schedule else "mpmc", "ttl": ttl, "retention": inf, "capacity": capacity}


@final
class ChannelQueues(JobQueues):
    """The producers of an app's channels. Each is opened when it is first needed, and again if it has closed."""

    def __init__(self, client: ChannelClient, registry: Registry) -> None:
        super().__init__(client.stores)
        self._client = client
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
                uid, problem = self.stores.control.uid, f"no reply within {ENQUEUE_TIMEOUT:g} s"
                raise self._open_errors.get(job.channel) or StoreUnavailable(uid, "open", problem)

    async def enqueue(self, request: JobRequest, within: float = ENQUEUE_TIMEOUT) -> None:
        if request.lock:
            raise refusal_on_etcd(request)
        producer, cause = None, None
        with trio.move_on_after(within):
            try:
                producer = await self._producer(request.channel)
                await put_job(producer, request, self.stores.clock.now())
                return
            except trio.Cancelled as cancelled:
                cause = cancelled.__cause__
                raise
            except (ChannelError, LeasesError) as error:
                raise request.failure(str(error), may_be_stored=_is_in_doubt(error.__cause__)) from error
        retry = EnqueueRetry([request], self._registry, self.stores.control.uid)
        retry.may_be_stored, retry.error = _is_in_doubt(cause), self._open_errors.get(request.channel)
        retry.is_full = producer is not None and producer.is_full_ and not retry.may_be_stored
        raise retry.timed_out() from retry.error

    async def enqueue_all(self, requests: Sequence[JobRequest]) -> list[str]:
        raise refusal_on_etcd(requests[0])

    async def unfinished(self, job: JobDefinition) -> tuple[int, float | None]:
        with suppress(ChannelNotFound):
            found = await self._client.channel(job.channel)
            return found.messages, found.oldest
        return 0, None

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
                    retry = retry or StoreRetry(self.stores, repr(channel), "enqueue jobs")
                    await retry.wait(error)
        if retry is not None:
            retry.reset()
        return producer

    async def _open(self, channel: str) -> Producer:
        options = channel_options(self.stores, channel, self._registry.capacity(channel))
        try:
            return await self._client.open_tolerant_producer_(channel, ChannelSettings.of(options))
        except ActorError as error:
            if isinstance(error, ChannelError):
                raise
            raise ClientClosed(self.stores.instance) from error  # The system is shutting down.


async def put_job(producer: Producer, request: JobRequest, now: float) -> None:
    """Store a job as a message. Raises channel and store errors."""
    at = now + request.delay if request.at is None else request.at
    headers: dict[str, str | float] = {ID_HEADER: request.id, TIME_HEADER: at}
    if request.module:
        headers[ORIGIN_HEADER] = request.module
    if isinstance(request.secret, str):
        headers[SECRET_HEADER] = request.secret
    if request.headers:
        headers[TRACE_HEADER] = json.dumps(request.headers)
    await producer.put(request.arguments, headers=headers, delay=request.delay_left(now), priority=request.priority)


def arguments_in(payload: Any) -> dict[str, bytes]:
    """Return the payload of a message as the arguments of a job. Raises `PayloadDamaged`."""
    if payload.__class__ is not dict or not {*map(type, payload.values())} <= {bytes}:
        raise PayloadDamaged("it is not a job; only enqueue() may write to a job's channel")
    return cast("dict[str, bytes]", payload)


def _is_in_doubt(cause: BaseException | None) -> bool:
    return isinstance(cause, PutInterrupted) and cause.outcome == "unknown"


def enqueue_in_thread(registry: Registry, store: str, request: JobRequest) -> None:
    """Store a job, and block until it is durable. Raises `EnqueueFailed` and `StoreUrlInvalid`."""
    deadline = time.monotonic() + ENQUEUE_TIMEOUT
    retry = EnqueueRetry([request], registry, store)
    while True:
        with _lock:
            sender = _senders.get((registry, store))
            if sender is None or sender.is_closing:
                sender = _senders[registry, store] = _Sender(registry, store, sender)
            sender.users.add(token := object())
        try:
            try:
                bridge, queues = sender.opened.result(max(0.0, deadline - time.monotonic()))
            except LeasesError as error:
                retry.failed(error)
                retry.may_be_stored = False  # Only the opening has failed.
            except TimeoutError:
                pass
            else:
                bridge.call_blocking(partial(queues.enqueue, request, max(1.0, deadline - time.monotonic())))
                return
        finally:
            sender.used_at = time.monotonic()
            sender.users.discard(token)
        if time.monotonic() + (delay := retry.next_delay(id_random())) >= deadline:
            raise retry.timed_out() from retry.error
        time.sleep(delay)


@final
class _Sender:
    """The thread that enqueues for a process in which the app is not running. `previous` may still be closing.

    It runs a channel client that has only producers, so it takes over no work. It starts on demand, and ends before a
    fork, when the main thread has ended, and after a minute without a job. It is not a daemon, because closing needs
    threads, which `atexit` handlers cannot start, and because `multiprocessing` children run no such handlers.
    """

    def __init__(self, registry: Registry, store: str, previous: _Sender | None) -> None:
        self.opened = Future[tuple[Bridge, ChannelQueues]]()
        self.users = set[object]()
        self.used_at = time.monotonic()
        self.is_closing = False
        # The thread must not see the context variables of the request that happens to start it.
        run = partial(Context().run, self._run, registry, store, previous and previous.thread)
        # Otherwise a daemon thread that keeps enqueueing would keep the process from exiting.
        daemon = threading.current_thread().daemon and not threading.main_thread().is_alive()
        self.thread: threading.Thread = threading.Thread(target=run, name="tenure-enqueue", daemon=daemon)
        self.thread.start()

    def _run(self, registry: Registry, store: str, previous: threading.Thread | None) -> None:
        try:
            if previous is not None:
                previous.join()
            trio.run(self._serve, registry, store)
        except Exception as error:
            self.is_closing = True
            if self.opened.done():
                _log.exception("The client that enqueues the jobs of app %r failed", registry.name)
            else:
                self.opened.set_exception(error)

    async def _serve(self, registry: Registry, store: str) -> None:
        async with open_channels(store, cluster=registry.name) as client:
            self.opened.set_result((Bridge(registry.name), ChannelQueues(client, registry)))
            while not self._should_close():  # noqa: ASYNC110
                await trio.sleep(_POLL_INTERVAL)

    def _should_close(self) -> bool:
        delays_exit = not self.thread.daemon and not threading.main_thread().is_alive()
        is_idle = time.monotonic() - self.used_at > IDLE_TIMEOUT
        # A thread that forks holds the lock, and waits for this one.
        if (is_idle or delays_exit) and _lock.acquire(blocking=False):
            self.is_closing = self.is_closing or delays_exit or not self.users
            _lock.release()
        return self.is_closing and not self.users


def close_senders(registry: Registry) -> None:
    """Finish the jobs of an app that are being enqueued, and close its stores."""
    with _lock:
        for key in [key for key in _senders if key[0] is registry]:
            _senders[key].is_closing = True
            _senders.pop(key).thread.join()


def _close_before_fork() -> None:
    """Finish the jobs that are being enqueued and close all stores, whose threads would not survive a fork."""
    _lock.acquire()
    try:
        for sender in _senders.values():
            sender.is_closing = True
        while _senders:
            _senders.popitem()[1].thread.join()
    except BaseException:  # such as KeyboardInterrupt, which Python ignores here
        _lock.release()
        raise


hold_during_fork(_close_before_fork, _lock.release, outermost=True)
