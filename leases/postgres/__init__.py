"""The connection layer of the stores on PostgreSQL: libpq's non-blocking API, through `psycopg.pq`, on Trio.

It has no public names, and its modules need the extra `postgres`. Nothing is kept in a server session, so a pooler may
run each statement on another connection, or even on another server.
"""
