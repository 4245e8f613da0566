"""The producer side of a channel.

The `ProducerEngine` serializes messages and stores large payloads. The `MessageSender` queues them in the sans-I/O
`SendBuffer`, which plans batches. A `GroupCommitter` writes the batches of all of a client's producers in one
transaction, and each `CommitTracker` reports the outcome, resolving lost replies so that nothing is stored twice.
Separate transactions would conflict on the capacity keys. A payload is stored before the entry that refers to it.
"""
