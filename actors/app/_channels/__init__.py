"""Jobs as channel messages: for etcd, which has no job table. This gets no further features.

`_queues` enqueues them, `_worker` runs them, and `_import` moves them into the table and back. `_adapter` is what
the monitor and the scheduler see of them.
"""
