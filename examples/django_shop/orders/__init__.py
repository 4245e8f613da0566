"""Orders that are shipped in the background."""
