"""Cluster membership and the links between members.

Each member has a leased record in a coordination store. `Cluster` maintains that record and fences the node when the
lease is lost. `ClusterPeers` keeps a full mesh of links to the other members. `ClusterActor` runs both as an actor.
"""
