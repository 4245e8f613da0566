"""Use the job table with plain blocking calls, from any thread or greenlet, without an event loop.

Invariants:
- A caller waits only in calls that gevent patches, and looks them up when it waits, so it may patch at any time.
- A signal handler can insert a job while the call that it has interrupted is inserting one.
- A forked child never uses, and never ends, a connection of its parent.
"""

import atexit
import signal
import threading
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from math import inf
from typing import Final, Protocol

from leases._sql.postgres._driver import require_psycopg
from lifecycle._util._fork import hold_during_fork
from lifecycle._util._parse import backend_of, is_postgres_url
lazy from leases._sql.sqlite._url import SqliteUrl

lazy from ._control import JobControl
lazy from ._postgres._blocking import BlockingPostgres
lazy from ._sqlite._blocking import BlockingSqlite
lazy from ._values import Inserted, NewJob

MAX_STORES: Final = 16
"""Beyond this number, the oldest is closed. A test suite makes many apps."""
_TIME_AFTER_IMPORTS: Final = 0.5
"""Seconds of a `time_limit` that remain for the store, however long a process's first call has taken to reach it."""

_CUTOFF: Final[ContextVar[Callable[[], float]]] = ContextVar("tenure_blocking_cutoff", default=lambda: inf)


class BlockingStore(Protocol):
    """The job table of one app. It connects on demand, and creates missing tables."""

    uid: str
    """Identifies the database. A listing of entities compares it with that of their tables."""

    @property
    def control(self) -> JobControl:
        """The calls for single jobs, with the timeouts of a running app. Pass them to `run_blocking`."""
        ...

    def insert(self, job: NewJob, deadline: float) -> bool:
        """Like `JobStore.insert`, but return False if the queue is full. `deadline` is by `time.monotonic`.

        Raises store errors, of which only `OutcomeUnknown` leaves the job in doubt.
        """
        ...

    def insert_all(self, jobs: Sequence[NewJob], deadline: float) -> Inserted:
        """Like `JobStore.insert_all`, with the deadline and the errors of `insert`."""
        ...

    def close(self) -> None:
        """Disconnect. Later calls still work, but keep no connection."""
        ...

    def hold_for_fork(self) -> Callable[[], object]:
        """Prepare for a fork, and return what both processes must call after it."""
        ...


no_fork: Final = threading.RLock()
"""Held during a fork. It guards `_stores`, and imports, which would leave a child with half of a module."""

_stores: Final[dict[tuple[str, object], BlockingStore]] = {}
_releases: Final[list[Callable[[], object]]] = []
_has_exited = False


def blocking_store(url: str, app: str, owner: object) -> BlockingStore | None:
    """Return the store that `owner` uses for an app, or None if it has no job table. Raises `StoreUrlInvalid`."""
    if (store := _stores.get((url, owner))) is not None:
        return store
    if backend_of(url) not in ("postgres", "sqlite"):
        return None
    with signals_blocked(), no_fork:
        if (store := _stores.get((url, owner))) is None:
            store = _stores[url, owner] = _create(url, app)
            if _has_exited:
                store.close()
            if len(_stores) > MAX_STORES:
                _stores.pop(next(iter(_stores))).close()
    return store


def close_stores(owner: object) -> None:
    """Disconnect the stores of `owner`. A call that is under way finishes first, and the next one opens a new store."""
    with signals_blocked(), no_fork:
        for key in [key for key in _stores if key[1] is owner]:
            _stores.pop(key).close()


@contextmanager
def time_limit(seconds: float) -> Generator[None]:
    """Make the calls of a block raise a store error instead of waiting past `seconds`. It replaces an outer limit."""
    end = time.monotonic() + seconds
    with _CUTOFF.set(cache(lambda: max(end, time.monotonic() + min(seconds, _TIME_AFTER_IMPORTS)))):
        yield


def cutoff() -> float:
    """Return the end of the current `time_limit` by `time.monotonic`, or `inf`."""
    return _CUTOFF.get()()


def _create(url: str, app: str) -> BlockingStore:
    if is_postgres_url(url):
        require_psycopg(url)
        return BlockingPostgres(url, app)
    return BlockingSqlite(SqliteUrl.parse(url), app)


@contextmanager
def signals_blocked() -> Generator[None]:
    """Delay signals during a short step that a handler cannot enter again. Other threads can still receive them."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())  # Each call can raise the exception of a handler.
    try:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _before_fork() -> None:
    no_fork.acquire()
    try:
        _releases.extend(store.hold_for_fork() for store in [*_stores.values()])
    except BaseException:  # such as KeyboardInterrupt, which Python ignores here
        _after_fork()
        raise


def _after_fork() -> None:
    while _releases:
        _releases.pop()()
    no_fork.release()


def _close_at_exit() -> None:
    """Daemon threads and other `atexit` handlers can still insert afterward."""
    global _has_exited
    _has_exited = True
    for store in [*_stores.values()]:
        store.close()


hold_during_fork(_before_fork, _after_fork, outermost=True)
atexit.register(_close_at_exit)
