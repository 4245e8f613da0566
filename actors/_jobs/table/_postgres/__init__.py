"""The job table on PostgreSQL. Importing any module of it needs psycopg.

`_schema` has the tables, and `_insert`, `_worker_routines` and `_admin_routines` the SQL, with `_locks` for lock keys.
`_store` and `_worker` call it on the connections of a `PostgresStore`, and `_blocking` runs `_store` without Trio.
"""
