"""Actors that run in child processes."""
