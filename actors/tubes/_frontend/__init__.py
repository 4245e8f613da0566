"""Client connections and the routing of their commands to owners.

`Frontend` accepts connections and spawns a `Session` actor for each. A session splits pipelined commands into batches
for one owner (`CommandRouter`) and sends them one batch at a time (`OwnerClient`), which keeps replies in order.
`ReserveCoordinator` handles reserves that block or span several owners.
"""
