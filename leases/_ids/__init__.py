"""Unique ID allocation.

Allocators reserve blocks from a shared counter by compare-and-set. Each reservation adds a nonce to the counter, which
resolves lost replies and proves ownership of cached blocks. `_block` holds the sans-I/O logic, `_allocator` makes the
store calls, and `_cache` passes unused IDs to later processes on the same machine.
"""
