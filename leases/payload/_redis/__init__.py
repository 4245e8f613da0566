"""The Redis payload store.

Each lease is one hash with a TTL, so its values expire together. `_record` defines the hash fields and `_scripts` the
atomic updates. `_client` adds timeouts and error translation to `_pool`, which runs coredis connections on Trio streams
and follows failovers through `_sentinel`.
"""
