"""Check, salvage, export and import for data directories that are not in use."""
