"""Benchmarks of messaging between nodes."""
