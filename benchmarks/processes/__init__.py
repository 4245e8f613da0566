"""Benchmarks of actors in child processes."""
