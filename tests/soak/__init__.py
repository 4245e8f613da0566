"""Soak tests: long runs with random faults that check the guarantees of leases, channels and tubes.

A held lease is never lost, unless the store was never reachable long enough for a retry during the second half of its
TTL (`Outages.excuse`). Even then, the holder must be notified before the store expires the lease.

A released lease expires within its TTL plus a few seconds, unless the store was down or restarted, or an outage delayed
a renewal (`Outages.due`).

These exceptions are counted. There are none for two holders of a claim, a write with a stale fencing token, a duplicate
id, a hung call, or a leaked handle, lease, task, thread or file.

`_channels` checks for lost and reordered messages, and `_full_size` runs the two largest conformance rows. `_tubes`
checks that every accepted job is finished exactly once or still stored. `tests.acceptance` covers workers and entities.
"""
