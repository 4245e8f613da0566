"""A watch stream, which reads the change history from its own position."""

import time

import trio

from leases._errors import RevisionNotReached, StoreUnavailable, WatchLost
from leases._store._values import Batch

from ._requests import SqliteRequest, WatchPosition
lazy from ._client import WorkerClient
lazy from ._transaction import Transaction


class SqliteWatch:
    """A `WatchStream`. It buffers at most one batch."""

    def __init__(self, client: WorkerClient, uid: str, position: WatchPosition) -> None:
        self._client = client
        self._uid = uid
        self._position = position
        self._request: SqliteRequest[Batch | None] | None = None  # Outlives a cancelled receive(), so no batch is lost.
        self._receiving = False
        self._closed = False
        self._read_at = time.monotonic()

    @property
    def lag(self) -> float:
        """Seconds since the receiver was last known to have all changes."""
        is_waiting = self._request is not None and not self._request.completed
        return time.monotonic() - (max(self._read_at, self._client.checked_at) if is_waiting else self._read_at)

    async def receive(self) -> Batch:
        """Wait for the next changes. Raises `WatchLost` or `Compacted`. Cancellation loses nothing."""
        await trio.lowlevel.checkpoint_if_cancelled()
        if self._receiving:
            raise trio.BusyResourceError("Another task is already receiving from this watch")
        self._receiving = True
        try:
            batch = None if self._closed else await self._next_batch()
        except (StoreUnavailable, RevisionNotReached) as error:
            raise WatchLost(self._uid, self._position.prefix, str(error)) from error
        finally:
            self._receiving = False
        if batch is None:
            raise WatchLost(self._uid, self._position.prefix, "the watch is closed")
        return batch

    def close(self) -> None:
        """End the stream and wake a waiting receiver."""
        self._closed = True
        if self._request is not None:
            self._client.cancel(self._request)
            self._request.done.set()

    async def _next_batch(self) -> Batch | None:
        request = self._request
        if request is None:
            request = SqliteRequest("watch", "watch", self._read, position=self._position)
            self._client.submit(request)
            self._request = request
        await request.done.wait()
        self._request = None
        return request.unwrap()

    def _read(self, transaction: Transaction) -> Batch | None:
        position = self._position
        if transaction.cluster != position.cluster:
            raise WatchLost(self._uid, position.prefix, "the file now holds another store")
        self._read_at = time.monotonic()
        changes, position.after = transaction.keys.changes(position.prefix, position.after)
        return Batch(tuple(changes), changes[-1].revision) if changes else None
