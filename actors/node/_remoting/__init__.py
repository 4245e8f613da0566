"""Sessions between nodes, and remote references, asks and spawns."""
