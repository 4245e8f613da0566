"""What an app adds to its entities: the ends of their jobs, topics, and requests from processes that host none."""
