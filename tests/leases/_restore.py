"""Back up a memory store and restore it under its open clients."""

from copy import deepcopy

from leases import NO_LEASE, Delete, Put
from leases.memory._cursor import CursorIndex

AFTERMATHS = ("behind", "ahead", "compacted")
"""What clients find when they reconnect: a lower revision than before, a higher one, or that and no history."""


class MemoryBackup:
    """A copy of a store's keys, leases, history and cluster ID."""

    def __init__(self, store):
        self._store = store
        engine = store._server.engine
        # The copy has no watches, and draws new lease IDs.
        self._engine = deepcopy(engine, {id(engine._cursors): CursorIndex(), id(engine._random): engine._random})
        self._engine.leases.get = self._engine.leases._leases.get  # deepcopy does not rebind built-in methods
        self._lost_revision = 0

    def restore(self, aftermath):
        """Restart the store from the copy, and `advance` it before any client can reconnect."""
        self._lost_revision = self._store.state().revision
        self._store.stop()
        self._store._server.engine = self._engine
        self._store.start()
        self.advance(aftermath)

    def advance(self, aftermath):
        """Bring the restored store to one of the `AFTERMATHS`."""
        if aftermath != "behind":
            while self._engine.revision <= self._lost_revision + 1:
                self._store.commit_now([], [Put("unrelated", b"", lease=NO_LEASE)])
                self._store.commit_now([], [Delete("unrelated")])
        if aftermath == "compacted":
            self._engine.compact(self._engine.revision)
