"""Run and commit the turns of the local partitions.

A `Call` comes from the `Router` (requests) or the `Dispatcher` (stored reminders and outbox messages). Its entity's
`Activation` runs the handler and passes the resulting `Turn` to the `GroupCommitter`, then continues with the next
call. Every result, even an error, waits for that commit, because it may depend on an earlier uncommitted turn.

A store error repeats the read or the commit, and no handler. Memory is discarded only if the store rejects a commit,
which closes its activations, or if an epoch is lost, which closes the partition. Their uncommitted calls return to
their source, and entities load again on demand.
"""
