"""Atomic, durable file operations."""
