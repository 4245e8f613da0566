"""A supervised worker for the jobs of one tube."""

from __future__ import annotations

import logging
from contextlib import suppress
from math import ceil, inf
from typing import TYPE_CHECKING, Final, final

import attrs
import trio

from actors._queue_worker import DEFAULT_BACKOFF, QueueWorkerBase
from actors._supervision._backoff import Backoff
from lifecycle._util._address import split_host_port
from lifecycle._util._parse import normalize_url
from lifecycle._util._validation import is_integer
from transport.beanstalk import is_tube_name

from ._client import TubeClient, TubeJob, TubeTimedOut
from ._errors import TubesError, TubeSettingsInvalid

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors._queue_worker import WorkerRun

REPLY_TIMEOUT: Final = 30
"""Seconds without a reply after which a connection counts as dead."""

HEARTBEAT: Final = 30
"""Maximum seconds between two commands, so that a dead connection is detected."""

WARNING_INTERVAL: Final = 60.0
RECONNECT_BACKOFF: Final = Backoff(0.1, max=5.0, jitter=0.2)
MAX_DELAY: Final = 2**32 - 1

# ValueError and KeyError come from malformed replies.
_SERVER_ERRORS: Final = (OSError, TubesError, trio.TooSlowError, trio.ClosedResourceError, ValueError, KeyError)

_log = logging.getLogger("tenure.tubes")


@attrs.define
class _Outage:
    """Outage state that a worker's connections share, so that they log an outage once."""

    warned_at: float = -inf
    is_reported: bool = False


@final
class TubeWorker(QueueWorkerBase[TubeJob]):
    """An actor body that calls `await handler(job)` for each job of a tube: `Child(TubeWorker(...))`.

    The job is touched while the handler runs, and deleted when it returns. If it raises, the error is logged and the
    job is released with a delay, keeping its priority. Delivery is at least once, so handlers must be idempotent.

    The worker starts even if the server is down, and reconnects through outages of any length. When stopped or
    drained, it takes no new jobs and waits for running handlers. At the shutdown deadline they are cancelled, and the
    server makes their jobs ready again.

    Args:
        address: `HOST:PORT` or `unix:PATH` of `tenure tubes` or beanstalkd.
        tube: The tube to take jobs from.
        handler: An async function that takes a `TubeJob`.
        concurrency: The maximum number of jobs in flight. Each uses its own connection.
        backoff: The delay before a failed job is retried, rounded up to whole seconds.
        max_deliveries: Bury a job after this many unsuccessful deliveries, including those to workers that crashed or
            disconnected. None retries forever.

    Raises:
        TubeSettingsInvalid: An argument is invalid.
    """

    def __init__(
        self,
        address: str,
        tube: str,
        handler: Callable[[TubeJob], Awaitable[object]],
        *,
        concurrency: int = 1,
        backoff: Backoff = DEFAULT_BACKOFF,
        max_deliveries: int | None = 10,
    ) -> None:
        _validate(address, tube, handler, concurrency, backoff, max_deliveries)
        super().__init__(handler, concurrency, backoff)
        self._address = address
        self._tube = tube
        self._max_deliveries = 2**32 if max_deliveries is None else max_deliveries  # beyond the server's counter

    def __repr__(self) -> str:
        return f"<TubeWorker for {self._tube!r} at {self._address}>"

    async def _serve(self, run: WorkerRun) -> None:
        # One connection per job: a waiting reserve blocks its connection, and only that one can touch or release.
        outage = _Outage()
        async with trio.open_nursery() as nursery:
            for _ in range(self._concurrency):
                nursery.start_soon(self._work, run, outage)

    async def _work(self, run: WorkerRun, outage: _Outage) -> None:
        failures, path = 0, run.context.path
        while not run.is_stopping:
            client = None
            try:
                with run.until_stopping(), trio.fail_after(REPLY_TIMEOUT):
                    client = await TubeClient.connect(self._address)
                    if await client.watch(self._tube) > 1:
                        await client.ignore("default")
                    if outage.is_reported:
                        outage.is_reported = False
                        _log.info("Worker %s reconnected to %s.", path, self._address, extra={"actor": path})
                while not run.is_stopping:
                    assert client is not None, "only a stop cancels the connect"
                    if (job := await _reserve(run, client)) is not None:
                        await self._process(run, client, job)
                    failures = 0
            except _SERVER_ERRORS as error:
                if trio.current_time() - outage.warned_at >= WARNING_INTERVAL:
                    outage.warned_at, outage.is_reported = trio.current_time(), True
                    _warn(run, f"cannot use the tube server at {self._address}: {error!r}. Reconnecting.")
            finally:
                if client is not None:
                    await client.aclose()  # noqa: ASYNC102 (it closes even when cancelled)
            failures += 1
            with run.until_stopping():
                await trio.sleep(RECONNECT_BACKOFF.delay(failures, run.context.system.random))

    async def _process(self, run: WorkerRun, client: TubeClient, job: TubeJob) -> None:
        with trio.fail_after(REPLY_TIMEOUT):
            stats = await client.stats_job(job.id)
        priority, ttr, reserves, buries = (int(stats[key]) for key in ("pri", "ttr", "reserves", "buries"))
        label = f"job {job.id} of tube {self._tube!r}"
        # The server never resets its counters, so discount one round of deliveries per burial.
        delivery = max(1, reserves - buries * self._max_deliveries)
        delay: float | None = 0.0
        # A job past the limit has crashed its workers and is buried unhandled. Such a burial uses one more reserve.
        if delivery <= self._max_deliveries + buries:
            done = trio.Event()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_touch_until, done, run, client, job, min(ttr / 3, HEARTBEAT))
                delay = await self._handle(run, job, label, delivery)
                done.set()  # cancelling a touch in flight would close the connection
        try:
            with trio.fail_after(REPLY_TIMEOUT):
                if delay is None:
                    await client.delete(job.id)
                elif delivery < self._max_deliveries:
                    await client.release(job.id, priority=priority, delay=min(ceil(delay), MAX_DELAY))
                else:
                    await client.bury(job.id, priority=priority)
                    _warn(run, f"buried {label}: max_deliveries ({self._max_deliveries}) reached.")
        except _SERVER_ERRORS as error:
            # Never retry on a new connection: a restarted server may have given this id to a different job.
            _warn(run, f"could not report the result of {label}, which may be delivered again: {error!r}")
            raise


async def _reserve(run: WorkerRun, client: TubeClient) -> TubeJob | None:
    """Return the next job, or None after `HEARTBEAT` seconds or when the worker stops."""
    # A cancelled reserve can use up a delivery, so a stop cancels it only if the tube was empty.
    with suppress(TubeTimedOut), trio.fail_after(REPLY_TIMEOUT):
        return await client.reserve(0)
    with suppress(TubeTimedOut), run.until_stopping(), trio.fail_after(HEARTBEAT + REPLY_TIMEOUT):
        return await client.reserve(HEARTBEAT)
    return None


async def _touch_until(done: trio.Event, run: WorkerRun, client: TubeClient, job: TubeJob, interval: float) -> None:
    while True:
        with trio.move_on_after(interval):
            await done.wait()
            return
        try:
            with trio.fail_after(REPLY_TIMEOUT):
                await client.touch(job.id)
        except _SERVER_ERRORS as error:
            _warn(run, f"lost its reservation of job {job.id}; the handler continues: {error!r}")
            return


def _warn(run: WorkerRun, message: str) -> None:
    _log.warning("Worker %s %s", run.context.path, message, extra={"actor": run.context.path})


def _is_address(address: str) -> bool:
    address = normalize_url(address)
    if address.startswith("unix:"):
        return address != "unix:"
    host, port = split_host_port(address) or ("", 0)
    return bool(host and port) and "/" not in host


def _validate(
    address: object, tube: object, handler: object, concurrency: object, backoff: object, max_deliveries: object
) -> None:
    checks = (
        (
            isinstance(address, str) and _is_address(address),
            f"address must be 'HOST:PORT' or 'unix:PATH' (got {address!r})",
        ),
        (isinstance(tube, str) and is_tube_name(tube.encode()), f"tube must be a valid tube name (got {tube!r})"),
        (callable(handler), f"handler must be an async function (got {handler!r})"),
        (is_integer(concurrency, 1, 2**31), f"concurrency must be a positive integer (got {concurrency!r})"),
        (isinstance(backoff, Backoff), f"backoff must be a Backoff (got {backoff!r})"),
        (
            max_deliveries is None or is_integer(max_deliveries, 1, 2**32),
            f"max_deliveries must be a positive integer or None (got {max_deliveries!r})",
        ),
    )
    if problems := tuple(message for is_valid, message in checks if not is_valid):
        raise TubeSettingsInvalid(problems)
