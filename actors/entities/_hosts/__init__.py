"""Share the partitions among the hosts of one entity store.

The store is the only authority. Each host renews its row there, and moves partitions by compare-and-set (`_ownership`).
All hosts apply the same rules to these rows (`_placement`), so there is no leader. Requests go to a partition's current
owner over a link (`_links`, `_peers`, `_gateway`). A host that has no link asks the owner for the partition instead.
"""
