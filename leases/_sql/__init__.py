"""The database connections that the stores of keys, jobs and entities share. It knows none of their tables."""
