"""The embedded coordination store."""

from __future__ import annotations

from random import Random

import attrs

from leases._store._values import StoreLimits

from ._client import MemoryClient
from ._faults import MemoryFaults, check_span
from ._keyspace import Retention
from ._server import Server


@attrs.frozen
class MemoryState:
    """What a store holds at a moment: `revision` and `compacted` as in etcd, `keys` and `leases` that are there,
    `watches` that are open, the bytes of all versions that are kept, and whether it is up."""

    running: bool
    revision: int
    compacted: int
    keys: int
    leases: tuple[int, ...]
    watches: int
    size: int


class MemoryStore(MemoryClient):
    """A coordination store in this process, with etcd's meaning, on Trio's clock.

    It is a `CoordinationStore` itself, and `client` gives others on the same data. It needs no task: what is due by the
    time, such as the end of a lease, happens when a client calls, and a waiting watch wakes for it. It belongs to one
    `trio.run`, and is not safe to be used from other threads.

    `seed` makes the ids of leases the same in each run, and the faults that its clients are given rates for.
    `retention` says how much of the past is kept, and `quota` how many bytes of keys and values there may be, versions
    of the past included: a write beyond it raises StoreFull, and so do further writes and grants until something was
    deleted or compacted away.

    Where etcd is looser, this is strict: a lease ends exactly when its TTL is over, and a watch from a revision that
    the store has not reached is refused (`RevisionNotReached`) where etcd waits silently.
    """

    def __init__(
        self,
        *,
        limits: StoreLimits | None = None,
        seed: int | None = None,
        retention: Retention | None = None,
        quota: int = 2 * 1024**3,
    ) -> None:
        self._seed = Random().getrandbits(32) if seed is None else seed
        server = Server(
            f"memory:{Random().getrandbits(64):016x}",
            limits=limits or StoreLimits(),
            random=Random(self._seed),
            retention=retention or Retention(),
            quota=quota,
        )
        super().__init__(server, "store", self._faults_of("store"))

    def client(self, name: str, faults: MemoryFaults | None = None) -> MemoryClient:
        """Another client on the same data, with the same `uid`. `name` goes into errors; it need not be unique.
        Without `faults` nothing goes wrong, until something is planted in `client.faults`."""
        return MemoryClient(self._server, name, faults or self._faults_of(name))

    def stop(self) -> None:
        """Take the store down: calls raise StoreUnavailable, watches end. Leases do not run out meanwhile."""
        self._server.stop()

    def start(self) -> None:
        """Bring the store up again: every lease has its whole TTL from now on, as in etcd."""
        self._server.start()

    def restart(self, *, empty: bool = False, down: float = 0.0) -> None:
        """Take the store down and up again, at once or after `down` seconds. With `empty` it comes up as a new cluster
        without keys and leases, whose revisions begin again."""
        check_span("down", down)
        self._server.restart(empty=empty, down=down)

    def state(self) -> MemoryState:
        """What the store holds now."""
        self._server.now()
        engine = self._engine
        return MemoryState(
            self._server.running,
            engine.revision,
            engine.compacted,
            engine.keys,
            engine.leases,
            self._server.watches,
            engine.size,
        )

    def _faults_of(self, name: str) -> MemoryFaults:
        return MemoryFaults(Random(f"{self._seed}/{name}").getrandbits(32))
