"""Benchmarks of metrics scrapes."""
