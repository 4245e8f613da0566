"""Durable entities: one actor per key, with state that survives crashes and moves between nodes."""
