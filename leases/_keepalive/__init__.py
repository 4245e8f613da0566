"""Lease handles, renewal and loss detection.

`LeaseManager` is the entry point. The sans-I/O `_registry` tracks leases and their handles and batches renewals per
backend, and `_loop` sends them. `_registry` also explains the design.
"""
