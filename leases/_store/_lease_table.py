"""Lease expiry for in-process stores."""

from collections.abc import Callable, Iterator
from heapq import heapify, heappop, heappush, heapreplace
from math import inf

import attrs


@attrs.define(eq=False)
class Lease:
    """A stored lease and its attached keys. `serial` distinguishes it from earlier leases with the same ID."""

    id: int
    serial: int
    ttl: int
    expires: float
    keys: set[str] = attrs.field(factory=set[str])


class LeaseTable:
    """A store's leases, indexed by expiry time.

    A lease's heap entry is never later than its expiry. Renewal updates only the lease, and the entry is corrected when
    it reaches the top. Entries of removed leases are dropped then, or in bulk once they outnumber the live ones.
    """

    def __init__(self) -> None:
        self._leases: dict[int, Lease] = {}
        self.get: Callable[[int], Lease | None] = self._leases.get
        self._heap: list[tuple[float, int, int, Lease]] = []
        self._serial: int = 0

    def __iter__(self) -> Iterator[Lease]:
        return iter(self._leases.values())

    def add(self, lease_id: int, ttl: int, now: float) -> Lease:
        """Add a lease. `lease_id` must be unused."""
        self._serial += 1
        lease = Lease(lease_id, self._serial, ttl, now + ttl)
        self._leases[lease_id] = lease
        heappush(self._heap, _entry(lease))
        return lease

    def renew(self, lease_id: int, now: float) -> int:
        """Renew a lease and return its TTL, or 0 if it does not exist."""
        lease = self._leases.get(lease_id)
        if lease is None:
            return 0
        lease.expires = max(lease.expires, now + lease.ttl)
        return lease.ttl

    def renew_all(self, now: float) -> None:
        """Reset every lease to its full TTL, as etcd does after a restart."""
        for lease in self:
            lease.expires = max(lease.expires, now + lease.ttl)

    def remove(self, lease_id: int) -> Lease | None:
        """Remove and return a lease, if it exists."""
        lease = self._leases.pop(lease_id, None)
        if len(self._heap) > 2 * len(self._leases) + 64:
            self._heap = [_entry(lease) for lease in self]
            heapify(self._heap)
        return lease

    def next_expiry(self) -> float:
        """Return the earliest expiry time, or infinity if there are no leases."""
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
        """Return the earliest expired lease, if any."""
        if not self._heap or self._heap[0][0] > now:
            return None  # Fast path: no lease expires before its heap entry.
        return self._heap[0][3] if self.next_expiry() <= now else None


def _entry(lease: Lease) -> tuple[float, int, int, Lease]:
    return lease.expires, lease.id, lease.serial, lease
