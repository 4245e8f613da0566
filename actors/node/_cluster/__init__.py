"""Cluster membership and the links between members."""
