"""Jobs as channel messages: for etcd, which has no job table. This gets no further features.

`_engine` composes `_queues`, which enqueues them, and `_worker`, which runs them. `_import` moves them into the table
and back, and `_adapter` is what the monitor sees of them.

An app on the job table imports only `_names`, `_values` and the importer, which do not import `actors.mq`.
"""
