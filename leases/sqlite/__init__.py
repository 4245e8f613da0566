"""The implementation of `leases.SqliteStore`, whose thread also runs the SQL of jobs and entities.

Its connections are in `leases._sql.sqlite`.
"""

__all__: list[str] = []
