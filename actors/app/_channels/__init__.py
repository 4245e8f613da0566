"""Jobs as channel messages: on etcd, which has no job table, and from release 0.2.0. This gets no further features.

`_queues` enqueues them, `_worker` runs them, and `_import` moves them into the table and back. `_adapter` is what
the monitor and the scheduler see of them.
"""
