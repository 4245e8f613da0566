"""Payload stores: large values under leases, beside the small keys of a coordination store."""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "MEMORY_PAYLOAD_LIMITS",
    "PAYLOAD_KEYS",
    "REDIS_LIMITS",
    "CoordinatedPayloads",
    "InstantPayloads",
    "MemoryPayloads",
    "Parts",
    "PayloadStore",
    "PayloadUsage",
    "RedisPayloads",
    "RedisUrl",
    "open_payloads",
]

if TYPE_CHECKING:
    from ._coordinated import PAYLOAD_KEYS, CoordinatedPayloads
    from ._memory import MEMORY_PAYLOAD_LIMITS, MemoryPayloads
    from ._open import open_payloads
    from ._redis._store import REDIS_LIMITS, RedisPayloads
    from ._redis._url import RedisUrl
    from ._store import InstantPayloads, Parts, PayloadStore, PayloadUsage
else:
    from lifecycle._util._lazy import lazily

    _PLACES = {
        "_coordinated": "PAYLOAD_KEYS CoordinatedPayloads",
        "_memory": "MEMORY_PAYLOAD_LIMITS MemoryPayloads",
        "_open": "open_payloads",
        "_redis._store": "REDIS_LIMITS RedisPayloads",
        "_redis._url": "RedisUrl",
        "_store": "InstantPayloads Parts PayloadStore PayloadUsage",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
