"""Metric types and Prometheus exposition, shared by all four packages."""
