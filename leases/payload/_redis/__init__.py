"""The Redis payload store."""
