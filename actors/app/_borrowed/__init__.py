"""Enqueue on a connection of the application, in its transaction."""
