"""Benchmarks of durable entities."""
