"""Keep the blame of stored requests where it outlives their host; see `actors.entities._runtime._isolation`.

Design: The sender of a request keeps its blame. The sender of a stored request is the host that has claimed its job,
which can be the very process that the handler kills. So before a host starts a request that has lost an owner, it
writes the blame that its own loss would bring. The next host takes the highest value that it finds. Each host has one
key for all its requests, so that they share writes, and a lease deletes that key after their deadlines.

Rejected:
- The crash count of the job. It also rises for each request that was only waiting in that process.
- A new field of `StoredRequest`. A host declines a job with a field that it does not know.
"""

from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager
from hashlib import sha256
from math import ceil, inf
from typing import Final, final

import msgspec
import trio

from leases import LeasesError
from lifecycle._util._environment import id_random
lazy from actors._store_context import StoreContext
lazy from actors.entities._for_app import StoredRequest

# Both in seconds.
WRITE_TIME: Final = 2.0
"""After this, the handler starts, and the earlier record remains."""
LEASE_MARGIN: Final = 30.0
"""Extra TTL, so that later writes can reuse the lease."""


@final
class BlameRecords:
    """The records of all hosts of an app, for one of them."""

    def __init__(self, context: StoreContext) -> None:
        self._context = context
        self._prefix = f"apps/{context.cluster}/blame/"
        self._key = ""
        self._own: dict[bytes, int] = {}
        self._lock = trio.Lock()
        self._changes = self._written = self._lease = 0
        self._needed_until = self._leased_until = -inf

    async def read(self, request: StoredRequest) -> int:
        """Return the highest recorded blame of a request, or 0. Raises store errors."""
        id, page = _id_of(request), await self._context.control.range(self._prefix)
        records = (msgspec.msgpack.decode(item.value, type=dict[bytes, int]) for item in page.items)
        return max((each.get(id, 0) for each in records), default=0)

    @contextmanager
    def recording(self, request: StoredRequest, deadline: float) -> Generator[Callable[[int], Awaitable[None]]]:
        """Yield a function that records the request's blame. The first write after the block omits the request."""
        id = b""

        async def record(blame: int) -> None:
            nonlocal id
            self._own[id := _id_of(request)] = blame
            self._needed_until = max(self._needed_until, deadline)
            await self._flush()

        try:
            yield record
        finally:
            self._own.pop(id, None)

    async def _flush(self) -> None:
        self._changes = change = self._changes + 1
        try:
            with trio.move_on_after(WRITE_TIME):
                async with self._lock:
                    if self._written < change:
                        await self._write()
        except LeasesError as error:
            self._leased_until = -inf
            text = "Cannot record which request is starting, so a fatal one may stop more processes: %s"
            self._context.warnings.warning("blame", text, error)

    async def _write(self) -> None:
        store, now = self._context.control, trio.current_time()
        if self._leased_until < self._needed_until:
            ttl = ceil(max(0.0, self._needed_until - now) + LEASE_MARGIN)
            self._lease, self._leased_until = (await store.grant(ttl)).id, now + ttl
        self._key = self._key or self._prefix + id_random().randbytes(8).hex()
        changes = self._changes
        await store.put(self._key, msgspec.msgpack.encode(self._own), lease=self._lease)
        self._written = changes


def _id_of(request: StoredRequest) -> bytes:
    """Return what identifies a request, also after its caller has stored it again as another job."""
    return sha256(msgspec.msgpack.encode((request.kind, request.key, request.request_id))).digest()[:16]
