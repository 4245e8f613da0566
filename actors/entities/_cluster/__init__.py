"""Spread partitions over the nodes of a cluster.

Each host keeps one leased record in the coordination store, with the entity types it can run and the partitions it
owns (`_ownership`). From these records, all hosts compute the same placement (`_placement`), so there is no leader.
Requests go straight to a partition's designated host (`_peers`, `_gateway`), which holds them until the previous owner
has released the partition or lost its lease.
"""
