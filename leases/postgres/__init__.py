"""The coordination store on PostgreSQL (`_store`). Its connections are in `leases._sql.postgres`.

It has no public names, and its modules need the extra `postgres`.
"""

__all__: list[str] = []
