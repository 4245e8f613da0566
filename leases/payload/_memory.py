"""The embedded payload store."""

from collections.abc import Collection, Mapping, Sequence
from math import inf
from types import TracebackType
from typing import Self

import trio

from leases._store._lease_table import LeaseTable
from leases._store._payload_validation import check_name, check_names, freeze_parts
from leases._store._validation import check_binding, check_lease_id, check_lease_ids, check_prefix, check_ttl
from leases._store._values import LeaseGrant, LeaseInfo, StoreLimits
from leases.payload._store import Parts, PayloadUsage
from lifecycle._util._environment import id_random, new_random

from .._errors import LeaseExists, LeaseNotFound, PayloadsFull, StoreClosed

MEMORY_PAYLOAD_LIMITS = StoreLimits(max_value=2**40)
"""Default limits of `MemoryPayloads`. In practice only `max_bytes` limits the size of a value."""

_OVERHEAD = 250  # Bytes charged per value and per lease, so that empty ones also count.


class MemoryPayloads:
    """An in-process `PayloadStore` on Trio's clock. Share it between clients to simulate several processes.

    `max_bytes` limits the total size, including names and overhead; exceeding it raises `StoreFull`. `bytes` objects
    are stored without copying, and other buffers are copied once. `seed` makes lease IDs reproducible.

    Leases expire exactly on time, and the next call frees their values. The store belongs to one `trio.run` and is not
    thread-safe. `async with` is optional; it closes the store on exit and can be entered again.

    Async methods take effect atomically after a checkpoint, so cancelled calls have no effect. The store also
    implements `InstantPayloads`.
    """

    def __init__(self, *, max_bytes: int = 2**30, limits: StoreLimits | None = None, seed: int | None = None) -> None:
        self._uid = f"memory-payloads:{id_random().getrandbits(64):016x}"
        self._limits = limits or MEMORY_PAYLOAD_LIMITS
        self._max_bytes = max_bytes
        self._random = new_random(seed)
        self._closed = False
        self._leases = LeaseTable()
        self._values: dict[int, dict[str, tuple[bytes, ...]]] = {}
        self._size = 0
        self._next_expiry = inf  # A lower bound.

    def __repr__(self) -> str:
        state = "closed" if self._closed else f"{len(self._values)} leases, {self._size} of {self._max_bytes} bytes"
        return f"<MemoryPayloads {self._uid} {state}>"

    @property
    def uid(self) -> str:
        """The store's unique identifier, which scopes lease IDs and contains no secrets."""
        return self._uid

    @property
    def limits(self) -> StoreLimits:
        """The store's TTL and size limits."""
        return self._limits

    # Values

    async def put(self, lease_id: int, values: Mapping[str, Parts]) -> None:
        """Store values atomically. Raises `LeaseNotFound`, `StoreFull`, `ValueTooLarge` or `LeaseContractViolation`."""
        await trio.lowlevel.checkpoint()
        held = self._held(lease_id)
        if held is None:
            raise LeaseNotFound(self._uid, lease_id)
        limits, added = self._limits, 0
        ready: dict[str, tuple[bytes, ...]] = {}
        for name, parts in values.items():
            check_name(name, limits)
            ready[name], size = freeze_parts(name, parts, limits)
            added += size + len(name) + _OVERHEAD
            if name in held:
                added -= _cost(name, held[name])
        if added > 0 and self._size + added > self._max_bytes:
            raise PayloadsFull(self._uid, "put")
        held.update(ready)
        self._size += added

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Return values by name, omitting missing and expired ones."""
        await trio.lowlevel.checkpoint()
        return self.get_now(lease_id, names)

    def get_now(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Return values like `get`, without a checkpoint."""
        held = self._held(lease_id)
        check_names(names, self._limits)
        return {} if held is None else {name: held[name] for name in names if name in held}

    async def delete(self, lease_id: int, names: Collection[str]) -> int:
        """Delete values and return how many existed."""
        await trio.lowlevel.checkpoint()
        held = self._held(lease_id)
        check_names(names, self._limits)
        deleted = 0
        if held:
            for name in names:
                parts = held.pop(name, None)
                if parts is not None:
                    deleted += 1
                    self._size -= _cost(name, parts)
        return deleted

    async def usage(self, lease_id: int, prefix: str = "") -> PayloadUsage:
        """Return the count and size of a lease's values under `prefix`. For diagnostics: it may scan all names."""
        check_prefix(prefix, self._limits)
        await trio.lowlevel.checkpoint()
        held = self._held(lease_id) or {}
        sizes = [sum(map(len, parts)) for name, parts in held.items() if name.startswith(prefix)]
        return PayloadUsage(len(sizes), sum(sizes))

    async def names(self, lease_id: int, prefix: str = "") -> Sequence[str]:
        """Return the names of a lease's values under `prefix`, in any order. For diagnostics and tests."""
        check_prefix(prefix, self._limits)
        await trio.lowlevel.checkpoint()
        return [name for name in self._held(lease_id) or () if name.startswith(prefix)]

    # Leases

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        """Create a lease of `ttl` seconds. The store chooses the ID unless `lease_id` is given.

        Raises `LeaseContractViolation`, `LeaseExists` or `StoreFull`.
        """
        check_ttl(ttl, self._limits)
        check_binding(lease_id)
        await trio.lowlevel.checkpoint()
        now = self._now()
        if self._size + _OVERHEAD > self._max_bytes:
            raise PayloadsFull(self._uid, "grant")
        if lease_id in self._values:
            raise LeaseExists(self._uid, lease_id)
        while not lease_id or lease_id in self._values:
            lease_id = self._random.getrandbits(62) + 1
        self._leases.add(lease_id, ttl, now)
        self._values[lease_id] = {}
        self._size += _OVERHEAD
        self._next_expiry = min(self._next_expiry, now + ttl)
        return LeaseGrant(lease_id, ttl)

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        """Renew leases and return each one's TTL in seconds, or 0 if it does not exist."""
        asked = tuple(lease_ids)
        check_lease_ids(asked)
        await trio.lowlevel.checkpoint()
        now = self._now()
        return {lease_id: float(self._leases.renew(lease_id, now)) for lease_id in asked}

    async def time_to_live(self, lease_id: int) -> LeaseInfo:
        """Return a lease's granted and remaining TTL. Raises `LeaseNotFound`."""
        check_lease_id(lease_id)
        await trio.lowlevel.checkpoint()
        now = self._now()
        lease = self._leases.get(lease_id)
        if lease is None:
            raise LeaseNotFound(self._uid, lease_id)
        return LeaseInfo(lease_id, lease.ttl, lease.expires - now)

    async def revoke(self, lease_id: int) -> None:
        """Revoke a lease and atomically delete everything attached to it. Raises `LeaseNotFound`."""
        check_lease_id(lease_id)
        await trio.lowlevel.checkpoint()
        self._now()
        if lease_id not in self._values:
            raise LeaseNotFound(self._uid, lease_id)
        self._end(lease_id)

    # Opening and closing

    async def __aenter__(self) -> Self:
        await trio.lowlevel.checkpoint()
        self._closed = False
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._closed = True
        await trio.lowlevel.cancel_shielded_checkpoint()  # Cancellation must not replace the body's exception.

    async def aclose(self) -> None:
        """Make later calls raise `StoreClosed`, keeping the stored data.

        This is an idempotent checkpoint that takes effect even if cancelled.
        """
        self._closed = True
        await trio.lowlevel.checkpoint()

    # Expiry

    def _held(self, lease_id: int) -> dict[str, tuple[bytes, ...]] | None:
        """Return a lease's values, or None if the lease does not exist."""
        self._now()
        held = self._values.get(lease_id)
        if held is None:
            check_lease_id(lease_id)
        return held

    def _now(self) -> float:
        """Expire due leases and return the current time. Raises `StoreClosed`."""
        if self._closed:
            raise StoreClosed(self._uid)
        now = trio.current_time()
        if now >= self._next_expiry:
            while (lease := self._leases.due(now)) is not None:
                self._end(lease.id)
            self._next_expiry = self._leases.next_expiry()
        return now

    def _end(self, lease_id: int) -> None:
        self._leases.remove(lease_id)
        held = self._values.pop(lease_id)
        self._size -= _OVERHEAD + sum(_cost(name, parts) for name, parts in held.items())


def _cost(name: str, parts: tuple[bytes, ...]) -> int:
    return _OVERHEAD + len(name) + sum(map(len, parts))
