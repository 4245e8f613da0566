"""The data directory: topology, job IDs, locking and fencing."""
