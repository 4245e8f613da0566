"""Limits concurrent calls to a server without charging the wait to their timeouts."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from math import inf

import trio

from .._errors import OutcomeUnknown, StoreError, StoreUnavailable


class CallLimiter:
    """Admits up to `limit` concurrent calls, first in, first out.

    A queued call's timeout restarts whenever the server replies to a call ahead of it. A burst against a healthy server
    therefore never times out in the queue, and a hung server fails the whole queue after one timeout.
    """

    def __init__(self, store: str, limit: int) -> None:
        self._store = store
        self._slots = trio.CapacityLimiter(limit)
        self._last_reply = -inf

    @asynccontextmanager
    async def slot(self, operation: str, timeout: float) -> AsyncGenerator[float]:  # noqa: ASYNC109
        """Wait for a slot and yield the call's deadline, which the caller must enforce.

        Raises `StoreUnavailable` if the server did not reply to any call for `timeout` seconds of the wait.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        queued_at, holder = trio.current_time(), object()
        # This wait needs no timer: every call ahead of it ends by its own deadline.
        must_wait = not self._slots.available_tokens
        if must_wait:
            await self._slots.acquire_on_behalf_of(holder)
        else:  # The call itself yields, so another pass through the scheduler would only cost time.
            self._slots.acquire_on_behalf_of_nowait(holder)
        try:
            now = trio.current_time()
            deadline = (max(queued_at, self._last_reply) if must_wait else now) + timeout
            if deadline <= now:
                raise StoreUnavailable(self._store, operation, f"no reply to earlier calls within {timeout:g} s")
            yield deadline
        except StoreUnavailable, OutcomeUnknown:
            raise
        except StoreError:
            self._last_reply = trio.current_time()
            raise
        else:
            self._last_reply = trio.current_time()
        finally:
            self._slots.release_on_behalf_of(holder)
