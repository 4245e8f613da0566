"""Treat Django's database connections in an attempt as Django does in a request, in any process that uses them.

A connection belongs to a thread, which later runs other jobs. One that `CONN_MAX_AGE` keeps is checked before the next
attempt, so that no job fails for an outage that has ended, and is closed with its thread.
"""

import sys
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, final
lazy import asyncio

lazy from asgiref.sync import ThreadSensitiveContext, sync_to_async

from lifecycle._util._logs import get_logger

_thread: Final = threading.local()
_closing: Final[set[object]] = set()  # asyncio keeps only weak references to tasks
_log: Final = get_logger("tenure.app")


def django_connections() -> Any:
    """Return `django.db.connections`, or None if this process has not set Django up."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    return connections if connections is not None and sys.modules["django.conf"].settings.configured else None


def call_with_connections[T](job: str, attempt: Callable[[], T]) -> T:
    """Call a `def` job with its hooks."""
    _release(None)
    try:
        return attempt()
    finally:
        _release(job)


async def with_connections(attempt: Awaitable[object]) -> None:
    """Await an asyncio job. Its queries get a thread of their own, so that it closes no other job's connection."""
    if (connections := django_connections()) is None:
        await attempt
        return

    def close() -> None:
        with suppress(Exception):  # It must not decide the result of the job.
            connections.close_all()

    thread: Any = ThreadSensitiveContext()
    await thread.__aenter__()
    try:
        await attempt
    finally:
        _closing.add(closing := asyncio.ensure_future(sync_to_async(close)()))
        closing.add_done_callback(_closing.discard)
        # A cancelled job must not wait for a call that still has the thread, which then ends when it is unreferenced.
        if (task := asyncio.current_task()) is not None and not task.cancelling():
            await asyncio.wait([closing])  # noqa: ASYNC102 (this is asyncio)
            await thread.__aexit__(None, None, None)  # noqa: ASYNC102


def _release(ended: str | None) -> None:
    """Close the connections that must not be reused, after the job `ended`, or with None before an attempt."""
    if (connections := django_connections()) is None:
        return
    kept: _Kept = _thread.__dict__.setdefault("kept", _Kept())
    kept.connections = []
    for each in connections.all(initialized_only=True):
        each.queries_log.clear()
        if ended and each.connection is not None and not each.autocommit and each.settings_dict["AUTOCOMMIT"]:
            text = "Job %s ended inside a transaction on Django's database %r, so any uncommitted changes are lost."
            _log.warning(text, ended, each.alias)
        with suppress(Exception):  # It must not decide the result of the job.
            each.close_if_unusable_or_obsolete()
            if ended is None and each.connection is not None and not each.is_usable():
                each.close()
        if each.connection is None or each.in_atomic_block:
            del connections[each.alias]  # with whatever a job has left on it, such as a tenant or an open block
        else:
            kept.connections.append(each)


@final
class _Kept:
    """A thread's open connections. They are in reference cycles, so they would outlive it until a full collection."""

    def __init__(self) -> None:
        self.connections: list[Any] = []

    def __del__(self) -> None:
        for each in self.connections:
            with suppress(Exception):  # Django refuses another thread, as at the exit or after a fork.
                each.close()
