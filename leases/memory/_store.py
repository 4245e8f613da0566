"""The embedded coordination store."""

from datetime import timedelta
from random import Random

import attrs

from leases._store._values import StoreLimits
from lifecycle._util._durations import to_seconds
from lifecycle._util._environment import id_random, new_random

from ._client import MemoryClient
from ._faults import MemoryFaults, check_duration
from ._keyspace import Retention
from ._server import MemoryServer


@attrs.frozen
class MemoryState:
    """A snapshot of a `MemoryStore`.

    `revision` and `compacted` are as in etcd, `keys` and `watches` are counts, `leases` lists the IDs, and `size` is
    the bytes of all retained versions.
    """

    running: bool
    revision: int
    compacted: int
    keys: int
    leases: tuple[int, ...]
    watches: int
    size: int


class MemoryStore(MemoryClient):
    """An in-process `CoordinationStore` with etcd's semantics, on Trio's clock.

    Use it directly, or simulate several processes with `client`. It needs no background task, belongs to one
    `trio.run`, and is not thread-safe. It is stricter than etcd: leases expire exactly on time, and watching from a
    future revision raises `RevisionNotReached` instead of waiting.

    Args:
        limits: TTL and size limits.
        seed: Random seed for lease IDs and injected faults.
        retention: The amount of history to keep.
        quota: Maximum bytes of keys and values, including old versions. Once a write exceeds it, writes and grants
            raise `StoreFull` until data is deleted or compacted.
    """

    def __init__(
        self,
        *,
        limits: StoreLimits | None = None,
        seed: int | None = None,
        retention: Retention | None = None,
        quota: int = 2 * 1024**3,
    ) -> None:
        self._seed = new_random().getrandbits(32) if seed is None else seed
        server = MemoryServer(
            f"memory:{id_random().getrandbits(64):016x}",
            limits=limits or StoreLimits(),
            random=Random(self._seed),
            retention=retention or Retention(),
            quota=quota,
        )
        super().__init__(server, "store", self._faults_of("store"))

    def client(self, name: str, faults: MemoryFaults | None = None) -> MemoryClient:
        """Create another client with the same data and `uid`.

        `name` appears in errors and need not be unique. No faults are injected unless set in `faults` or
        `client.faults`.
        """
        return MemoryClient(self._server, name, faults or self._faults_of(name))

    def stop(self) -> None:
        """Simulate an outage: calls raise `StoreUnavailable`, watches end, and leases do not expire."""
        self._server.stop()

    def start(self) -> None:
        """End an outage. As in etcd, every lease is reset to its full TTL."""
        self._server.start()

    def restart(self, *, empty: bool = False, down: float | timedelta = 0.0) -> None:
        """Stop the store and start it after `down` seconds.

        With `empty`, it returns as a new cluster with no keys, leases or history.
        """
        down = to_seconds(down)
        check_duration("down", down)
        self._server.restart(empty=empty, down=down)

    def state(self) -> MemoryState:
        """Return a snapshot of the store's state."""
        self._server.now()
        engine = self._engine
        return MemoryState(
            self._server.running,
            engine.revision,
            engine.keyspace.compacted,
            len(engine.keyspace.items),
            tuple(lease.id for lease in engine.leases),
            len(self._server.watches),
            engine.keyspace.size,
        )

    def _faults_of(self, name: str) -> MemoryFaults:
        return MemoryFaults(Random(f"{self._seed}/{name}").getrandbits(32))
