"""Run and commit the turns of the local partitions.

A `Call` comes from the `Router` (requests) or the `Dispatcher` (stored reminders and outbox messages). Its entity's
`Activation` runs the handler and passes the resulting `Turn` to the `GroupCommitter`, then continues with the next
call. Every result, even an error, waits for that commit, because it may depend on an earlier uncommitted turn.

There is one recovery path. Whenever memory may differ from the store, the partition is closed, which discards its
activations and returns its uncommitted calls to their source. The `PartitionTable` then acquires a new epoch, which
fences any write still in flight, and entities load again on demand.
"""
