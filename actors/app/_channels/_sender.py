"""Enqueue jobs into etcd from a process in which the app is not running.

A thread runs a channel client that has only producers, so it takes over no work. It starts on demand, and ends before a
fork, when the main thread has ended, and after a minute without a job. It is not a daemon, because closing needs
threads, which `atexit` handlers cannot start, and because `multiprocessing` children run no such handlers.
"""

from __future__ import annotations

import threading
import time
from concurrent.futures import Future
from contextvars import Context
from functools import partial
from typing import TYPE_CHECKING, Final, final

import trio

from actors.aio._bridge import Bridge
from actors.app._queues import ENQUEUE_TIMEOUT, EnqueueRetry
from actors.mq import open_channels
from leases import LeasesError
from lifecycle._util._environment import id_random
from lifecycle._util._fork import hold_during_fork
from lifecycle._util._logs import get_logger
from lifecycle._util._redact import redact

from ._queues import ChannelQueues

if TYPE_CHECKING:
    from actors.app._queues import JobRequest
    from actors.app._registry._definition import Registry

IDLE_TIMEOUT: Final = 60.0
_POLL_INTERVAL: Final = 0.05
"""Seconds between checks of whether to end. Python has no public hook that runs before it waits for threads."""

_log = get_logger("tenure.app")

_lock = threading.Lock()
"""Guards `_senders` and their use counts. It is held during a fork."""
_senders: Final[dict[tuple[Registry, str], _Sender]] = {}


def enqueue_in_thread(registry: Registry, store: str, request: JobRequest) -> None:
    """Store a job, and block until it is durable. Raises `EnqueueFailed` and `StoreUrlInvalid`."""
    deadline = time.monotonic() + ENQUEUE_TIMEOUT
    retry = EnqueueRetry([request], registry, redact(store, brief=True))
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
    """One run of the thread. `previous` is the one that it replaces, which may still be closing."""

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
