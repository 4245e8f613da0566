"""Durable entities: one actor per key, with state that survives crashes and moves between nodes.

Start with `Entity` and `open_entities`. Keys hash to a fixed set of partitions (`_partition_map`). `_cluster` assigns
partitions to nodes and forwards requests, `_runtime` runs and commits the turns of the local partitions, and `_stores`
holds the data. Safety depends only on the store's epoch check; leases only decide who should serve a partition.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._entities import Entities as Entities, EntityRef as EntityRef
    from ._entity import Entity as Entity
    from ._errors import InvalidState as InvalidState
    from ._metrics import EntityMetrics as EntityMetrics
    from ._open import open_entities as open_entities
    from ._settings import EntitySettings as EntitySettings
    from ._snapshot import EntitiesSnapshot as EntitiesSnapshot, EntityTypeSnapshot as EntityTypeSnapshot
    from ._stores._memory import MemoryEntityStore as MemoryEntityStore
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
