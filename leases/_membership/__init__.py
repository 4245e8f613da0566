"""Cluster membership records and live member lists."""
