"""Benchmarks of background jobs, from enqueue to acknowledgment."""
