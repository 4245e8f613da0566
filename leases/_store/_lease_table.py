"""Leases and when they end. Renewing one leaves the heap alone, which is put right when it is looked at."""

from __future__ import annotations

from heapq import heapify, heappop, heappush, heapreplace
from math import inf
from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


@attrs.define(eq=False)
class Lease:
    """A lease: `expires` is the time at which it is gone, `keys` those that are bound to it. `serial` tells it from an
    earlier one of its id."""

    id: int
    serial: int
    ttl: int
    expires: float
    keys: set[str] = attrs.field(factory=set[str])


class LeaseTable:
    """All leases of a store.

    The heap has one entry for each lease, with a time that is never after its end: a renewal changes the lease only,
    and an entry that turns out to be too early is set to the real end when it comes up. Entries of leases that were
    removed are dropped then, or all at once when there are more of them than leases.
    """

    def __init__(self) -> None:
        self._leases: dict[int, Lease] = {}
        self.get: Callable[[int], Lease | None] = self._leases.get  # the lease of an id, as quickly as can be
        self._heap: list[tuple[float, int, int, Lease]] = []
        self._serial: int = 0

    def __len__(self) -> int:
        return len(self._leases)

    def __iter__(self) -> Iterator[Lease]:
        return iter(self._leases.values())

    def add(self, lease_id: int, ttl: int, now: float) -> Lease:
        """A new lease, whose id is not taken."""
        self._serial += 1
        lease = Lease(lease_id, self._serial, ttl, now + ttl)
        self._leases[lease_id] = lease
        heappush(self._heap, _entry(lease))
        return lease

    def renew(self, lease_id: int, now: float) -> int:
        """Give a lease its whole TTL again: the TTL, or 0 if there is no such lease."""
        lease = self._leases.get(lease_id)
        if lease is None:
            return 0
        lease.expires = max(lease.expires, now + lease.ttl)
        return lease.ttl

    def renew_all(self, now: float) -> None:
        """Give all leases their whole TTL again."""
        for lease in self:
            lease.expires = max(lease.expires, now + lease.ttl)

    def remove(self, lease_id: int) -> Lease | None:
        """Forget a lease; it."""
        lease = self._leases.pop(lease_id, None)
        if len(self._heap) > 2 * len(self._leases) + 64:
            self._heap = [_entry(lease) for lease in self]
            heapify(self._heap)
        return lease

    def next_expiry(self) -> float:
        """When the next lease ends; never, if there is none."""
        heap = self._heap
        while heap:
            time, lease_id, _, lease = heap[0]
            if self._leases.get(lease_id) is not lease:
                heappop(heap)
            elif lease.expires > time:
                heapreplace(heap, _entry(lease))
            else:
                return time
        return inf

    def due(self, now: float) -> Lease | None:
        """The lease that ended first, if one has ended by now."""
        if not self._heap or self._heap[0][0] > now:
            return None  # the quick way: an entry is never after the end of its lease
        return self._heap[0][3] if self.next_expiry() <= now else None


def _entry(lease: Lease) -> tuple[float, int, int, Lease]:
    return lease.expires, lease.id, lease.serial, lease
