"""Stores for large values, such as message bodies, that expire with a lease.

They keep bulk data out of the coordination store. `PayloadStore` is the interface, and `open_payloads` selects a
backend by URL. Puts, gets and deletes are idempotent, so they can be retried after any failure.
"""

lazy from ._memory import MemoryPayloads
lazy from ._redis._url import RedisUrl
lazy from ._store import Parts

__all__ = ["MemoryPayloads", "Parts", "RedisUrl"]
