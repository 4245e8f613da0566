"""The database of the plain alternatives."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager

from benchmarks.everyday._use import new_folder


@contextmanager
def new_database(*schema: str) -> Iterator[sqlite3.Connection]:
    """Create a database that is as durable as Tenure's store: it fsyncs its log at each commit."""
    with new_folder() as folder, closing(sqlite3.connect(folder / "plain.db", check_same_thread=False)) as database:
        for statement in ("PRAGMA journal_mode = WAL", "PRAGMA synchronous = FULL", *schema):
            database.execute(statement)
        yield database
