"""Copy a stopped application's channels to another store: the implementation of `tenure channels --copy-to`.

`_source` finds the channels and checks that they are unused, `_target` writes a hidden copy of one and then publishes
it, `_queues` does both for the job table, and `_run` puts these steps in order and copies the cron records.
"""
