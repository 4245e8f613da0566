"""The coordination store on PostgreSQL (`_store`), and the connection layer that all stores on PostgreSQL share.

That layer uses libpq's non-blocking API, through `psycopg.pq`. It waits on Trio, or with `_blocking` in plain calls.
Everything else is the same for both.

It has no public names, and its modules need the extra `postgres`. Settings are local to a transaction, and only direct
connections have named statements, so a pooler may run each statement in another session or on another server.
"""

from __future__ import annotations

__all__: list[str] = []
