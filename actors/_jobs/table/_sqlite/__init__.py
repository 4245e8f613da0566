"""The job table on SQLite.

The SQL is in synchronous functions of a `JobTransaction`: `_insert`, `_claims`, `_locks`, `_workers`, `_admin`,
`_control` and `_transfers`. `_store` turns them into a `JobStore` with an `Executor`, which is `_file` or
`actors._jobs.table._memory`.

SQLite 3.25 has no RETURNING and may lack JSON1. It uses a partial index only if a query repeats the index's condition,
so states are literals, and queries of `tenure_jobs_active` include `IS_ACTIVE`.
"""
