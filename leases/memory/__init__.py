"""An in-process coordination store with etcd's semantics and deterministic fault injection.

`_engine` is the sans-I/O database, and `_server` adds Trio's clock and restarts. Each client reaches it through its own
simulated `_network`, which applies faults and partitions. There is no background task: leases expire when a client next
calls or a watch wakes.
"""

from ._faults import FaultKind, MemoryFaults, Operation
from ._keyspace import Retention
from ._store import MemoryStore

__all__ = [
    "FaultKind",
    "MemoryFaults",
    "MemoryStore",
    "Operation",
    "Retention",
]
