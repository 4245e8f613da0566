"""Streaming, concurrent and batched methods in other processes."""
