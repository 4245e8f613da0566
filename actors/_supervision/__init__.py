"""Supervisors, restart strategies and backoff."""
