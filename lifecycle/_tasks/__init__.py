"""Task groups, task accounting and shutdown deadlines."""
