"""Choose how a call reaches an app's jobs: in a test's store, through the running app, or by connecting on demand."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final, TypeVar
from weakref import WeakKeyDictionary

import trio

from actors.app._framework import Framework
from leases._jobs._blocking import blocking_store
from lifecycle._util._environment import simulated_environment
from lifecycle._util._parse import backend_of, is_postgres_url

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors.app._app import App
    from actors.app._running import RunningApp
    from leases._jobs._blocking import BlockingStore

T = TypeVar("T")

_unattended: Final[WeakKeyDictionary[App, BlockingStore]] = WeakKeyDictionary()
"""The stores of a framework's tests outside `App.testing`. Their jobs never run."""


def store_url(app: App) -> str:
    """Return the URL on which the app is running, or else its configured one. Raises `InvalidSetting`."""
    return app.store_() if (running := app.running_()) is None else running.url


def is_under_test(app: App) -> bool:
    """Return whether a test has replaced the app's store with one that has no transactions to join."""
    return app.tester_ is not None or (Framework.current.is_testing() and not is_postgres_url(store_url(app)))


def running_app(app: App) -> RunningApp | None:
    """Return the running app that takes the calls, or None if `store_on_demand` does."""
    return app.running_() if app.tester_ is None else None


def running_elsewhere(app: App, method: str) -> RunningApp | None:
    """Like `running_app`, for the blocking twin of `method`. Raises `RuntimeError` in that app's own thread."""
    if (running := running_app(app)) is not None and running.bridge.is_own_thread:
        raise RuntimeError(f"{method}_sync() would block the app's event loop. Use `await {method}(...)`.")
    return running


async def in_thread(function: Callable[[], T]) -> T:
    """Await a blocking call from Trio or asyncio. A cancellation abandons it."""
    if trio.lowlevel.in_trio_task():
        return await trio.to_thread.run_sync(function, abandon_on_cancel=True)
    import asyncio

    return await asyncio.to_thread(function)


async def sleep_blocking(seconds: float) -> None:
    """Sleep in a coroutine that `run_blocking` drives."""
    time.sleep(seconds)  # noqa: ASYNC251


def store_on_demand(app: App, problem: str) -> BlockingStore | None:
    """Return the job table, or None on etcd. For a store in memory, raises a `RuntimeError` that `problem` begins."""
    if app.tester_ is not None:
        return app.tester_.store_
    if Framework.current.is_testing():
        from leases._jobs._manual import ManualStore

        return _unattended[app] if app in _unattended else _unattended.setdefault(app, ManualStore(app.name))
    url = app.store_()
    if backend_of(url) == "memory" or simulated_environment() is not None:
        raise RuntimeError(
            f"{problem} an in-memory or simulated store, because app {app.name!r} is not running in this process. Make "
            "the call inside `async with app.open()`, or in a synchronous test inside `with app.testing()`."
        )
    return blocking_store(url, app.name, app.registry_)
