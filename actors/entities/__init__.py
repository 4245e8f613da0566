"""Durable entities: one actor per key, with state that survives crashes and moves between nodes.

Start with `Entity` and `open_entities`. Keys hash to a fixed set of partitions (`_partition_map`). `_hosts` assigns
partitions to processes and forwards requests, `_runtime` runs and commits the turns of the local partitions, and
`_stores` holds the data and the owners. Safety depends only on the store's epoch check, and never on a clock.
"""

import _tenure.shadowing

lazy from ._entities import Entities, EntityRef
lazy from ._entity import Entity
lazy from ._errors import InvalidState
lazy from ._metrics import EntityMetrics
lazy from ._open import open_entities
lazy from ._settings import EntitySettings
lazy from ._snapshot import EntitiesSnapshot
lazy from ._stores._memory import MemoryEntityStore

__all__ = [
    "Entities", "EntitiesSnapshot", "Entity", "EntityMetrics", "EntityRef", "EntitySettings", "InvalidState",
    "MemoryEntityStore", "open_entities",
]  # fmt: skip

_tenure.shadowing.require_packages("leases", "transport")
