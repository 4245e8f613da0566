"""The background writer for small durable files.

`MetadataQueue` is the sans-I/O policy: it admits snapshots, coalesces them per resource, and settles receipts.
`MetadataWriter` drives it and runs each `BlockingWrite` in a thread. `MetadataTargets` outlives writers and keeps two
of them from writing one file. A write with an unknown outcome fences its resource until the file's content is known
again.
"""
