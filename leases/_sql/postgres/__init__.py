"""Connections to PostgreSQL: its URL, the pool, notifications, errors and the binary format of values.

They use libpq's non-blocking API, through `psycopg.pq`. They wait on Trio, or with `_blocking` in plain calls.
Everything else is the same for both.

Most modules need the extra `postgres`. Settings are local to a transaction, and only direct connections have named
statements, so a pooler may run each statement in another session or on another server.
"""
