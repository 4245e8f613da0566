"""Benchmarks of the dashboard's overhead."""
