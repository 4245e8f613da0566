"""Lease handles, renewal and loss detection.

`LeaseManager` is the entry point. The sans-I/O `_registry` tracks leases and their handles, `_scheduler` batches
renewals per backend, and `_loop` sends them. A lease's local deadline counts from when its last successful renewal was
sent, less a margin, so a running holder always stops before the store expires the lease.
"""
