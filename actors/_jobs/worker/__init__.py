"""Jobs as rows of the job table, on PostgreSQL, SQLite and `embedded:`.

`_enqueuer` inserts them. In a process that serves jobs, one `Fetcher` claims as many as `_slots` allows, hands them to
the `JobWorker` of each job, and writes the results. A `Heartbeat` keeps the claims alive. `_engine` composes these.
The fetcher uses `_cancellations` to find cancelled jobs, and `_wait_log` to say why it claims none.
"""
