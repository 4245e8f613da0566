"""Bounded queues whose items are charged to a budget."""
