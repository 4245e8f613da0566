"""Client connections and the routing of their commands to owners.

`Frontend` accepts connections and creates a `Session` for each. Sessions are generators (`SessionTask`), which one
`Dispatcher` runs in rounds: it reads every ready socket (`Poller`), sends each owner one batch, and writes the replies.

A session splits pipelined commands into requests for one owner (`CommandRouter`) and sends them one at a time
(`OwnerClient`), which keeps replies in order. `ReserveCoordinator` handles reserves that block or span several owners.
A client is not read while its earlier commands or replies are in flight.
"""
