"""Stores for large values, such as message bodies, that expire with a lease.

They keep bulk data out of the coordination store. `PayloadStore` is the interface, and `open_payloads` selects a
backend by URL. Puts, gets and deletes are idempotent, so they can be retried after any failure.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._coordinated import PAYLOAD_KEYS as PAYLOAD_KEYS, CoordinatedPayloads as CoordinatedPayloads
    from ._memory import MEMORY_PAYLOAD_LIMITS as MEMORY_PAYLOAD_LIMITS, MemoryPayloads as MemoryPayloads
    from ._open import open_payloads as open_payloads
    from ._redis._store import REDIS_LIMITS as REDIS_LIMITS, RedisPayloads as RedisPayloads
    from ._redis._url import RedisUrl as RedisUrl
    from ._store import (
        InstantPayloads as InstantPayloads,
        Parts as Parts,
        PayloadStore as PayloadStore,
        PayloadUsage as PayloadUsage,
    )
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
