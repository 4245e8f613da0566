"""Atomic, durable file operations.

All I/O goes through `FileLayer`, so tests can inject faults and power loss. `persist` replaces a file atomically, the
envelope adds a generation and checksum, and `_sweep` locks and cleans a directory at startup. These calls block; run
them in a thread pool.
"""
