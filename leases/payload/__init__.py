"""Stores for large values, such as message bodies, that expire with a lease.

They keep bulk data out of the coordination store. `PayloadStore` is the interface, and `open_payloads` selects a
backend by URL. Puts, gets and deletes are idempotent, so they can be retried after any failure.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._memory import MemoryPayloads as MemoryPayloads
    from ._redis._url import RedisUrl as RedisUrl
    from ._store import Parts as Parts
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
