"""Durable entities: one actor per key, with state that survives crashes and moves between nodes.

Start with `Entity` and `open_entities`. Keys hash to a fixed set of partitions (`_partition_map`). `_hosts` assigns
partitions to processes and forwards requests, `_runtime` runs and commits the turns of the local partitions, and
`_stores` holds the data and the owners. Safety depends only on the store's epoch check, and never on a clock.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._entities import Entities as Entities, EntityRef as EntityRef
    from ._entity import Entity as Entity
    from ._errors import InvalidState as InvalidState
    from ._metrics import EntityMetrics as EntityMetrics
    from ._open import open_entities as open_entities
    from ._settings import EntitySettings as EntitySettings
    from ._snapshot import EntitiesSnapshot as EntitiesSnapshot
    from ._stores._memory import MemoryEntityStore as MemoryEntityStore
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
