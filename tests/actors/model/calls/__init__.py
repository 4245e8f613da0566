"""Tests of streaming, concurrent and batched methods."""
