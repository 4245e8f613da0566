"""The consumer side of a channel.

A `Rebalancer` claims sub-channels and runs a `SubChannelReader` (a *feed*) for each. There, a `BatchReader` fills the
sans-I/O `Backlog`, which decides what is delivered next, and an `OffsetWriter` commits acknowledgments in fenced
transactions. The `MessageReceiver` takes messages from all feeds in round-robin order and prefetches
their payloads.
"""
