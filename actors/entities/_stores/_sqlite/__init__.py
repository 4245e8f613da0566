"""The SQLite entity store: additional tables in a `leases.sqlite` file, served by that package's worker thread."""
