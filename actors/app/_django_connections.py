"""Treat Django's database connections in an attempt as Django does in a request, in any process that uses them.

A connection belongs to a thread, which later runs other jobs. One that `CONN_MAX_AGE` keeps is checked before the next
attempt, so that no job fails for an outage that has ended, and is closed with its thread.
"""

from __future__ import annotations

import sys
import threading
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, TypeVar, final

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

T = TypeVar("T")

_thread: Final = threading.local()


def django_connections() -> Any:
    """Return `django.db.connections`, or None if this process has not set Django up."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    return connections if connections is not None and sys.modules["django.conf"].settings.configured else None


def call_with_connections(attempt: Callable[[], T]) -> T:
    """Call a `def` job with its hooks."""
    _release(must_check=True)
    try:
        return attempt()
    finally:
        _release()


async def with_connections(attempt: Awaitable[object]) -> None:
    """Await an asyncio job. Its queries get a thread of their own, so that it closes no other job's connection."""
    if (connections := django_connections()) is None:
        await attempt
        return
    from asgiref.sync import ThreadSensitiveContext, sync_to_async

    async with ThreadSensitiveContext():
        try:
            await attempt
        finally:
            with suppress(Exception):  # It must not decide the result of the job.
                await sync_to_async(connections.close_all)()  # noqa: ASYNC102 (this is asyncio)


def _release(*, must_check: bool = False) -> None:
    if (connections := django_connections()) is None:
        return
    kept: _Kept = _thread.__dict__.setdefault("kept", _Kept())
    kept.connections = []
    for each in connections.all(initialized_only=True):
        each.queries_log.clear()
        with suppress(Exception):  # It must not decide the result of the job.
            each.close_if_unusable_or_obsolete()
            if must_check and each.connection is not None and not each.is_usable():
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
