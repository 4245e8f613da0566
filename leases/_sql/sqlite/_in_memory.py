"""A SQLite database in memory, for the stores of `embedded:`."""

import sqlite3


class MemoryDatabase(sqlite3.Connection):
    """An empty database in autocommit mode. The garbage collector closes it, in any thread."""

    def __init__(self) -> None:
        super().__init__(":memory:", isolation_level=None, check_same_thread=False)
        self.execute("PRAGMA temp_store = MEMORY")

    def __del__(self) -> None:
        # Python warns about an unclosed connection. An exit hook would be too early, because other hooks may use it.
        self.close()
