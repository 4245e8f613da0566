"""Lanes: thread and process pools for blocking work."""
