"""Benchmarks of lease renewal, loss detection and failover."""
