"""Tests of thread and process lanes."""
