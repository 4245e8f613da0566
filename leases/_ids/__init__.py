"""Unique ID allocation in blocks."""
