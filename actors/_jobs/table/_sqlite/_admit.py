"""Insert the jobs of entities' turns, whatever the capacity; see `JobStore.admit_in_memory`.

Design: One turn can have 10,000 jobs, and its commit holds the file's write lock. A statement for each would wait for
the GIL that many times. But a job's place depends on the jobs before it, which an INSERT of many rows does not see. So
the rows go into a temporary view, whose triggers run the ordinary statements. One has a WITH clause in a subquery.
Older manuals of SQLite rule that out for triggers, but SQLite's own test `with4.test` has covered it since 2018.
"""

import re
from collections.abc import Sequence
from typing import Final

from leases._sql.sqlite._connection import execute_rows
lazy from actors._jobs.table._values import NewJob

from ._insert import HAS_ROOM, INSERT_PARAMETERS, INSERTS, ensure_queue, insert_statement
lazy from ._transaction import JobTransaction

_VIEW: Final = "tenure_admitted_jobs"
_PARAMETER: Final = re.compile(r"\?(\d+)")


def admit(tx: JobTransaction, jobs: Sequence[NewJob]) -> None:
    for queue, capacity in {job.queue: job.capacity for job in jobs}.items():
        ensure_queue(tx, queue, capacity)
    rows: list[tuple[object, ...]] = []
    for job in jobs:
        statement, parameters = insert_statement(tx.app, job, tx.now, tx.take_at())
        rows.append((INSERTS.index(statement), *parameters))
        tx.hint(job.due_hint)
    # A rollback can have removed it again.
    if not tx.connection.execute("SELECT 1 FROM sqlite_temp_master WHERE name = ?", (_VIEW,)).fetchall():
        _create_view(tx)
    execute_rows(tx.connection, f"INSERT INTO {_VIEW} VALUES {{}}", rows)


def _create_view(tx: JobTransaction) -> None:
    """Its first column is the index of a statement, and the others are the parameters."""
    execute = tx.connection.execute
    parameters = ", ".join(f"NULL AS parameter{index + 1}" for index in range(len(INSERT_PARAMETERS)))
    execute(f"CREATE TEMP VIEW {_VIEW} AS SELECT NULL AS statement, {parameters}")
    for index, statement in enumerate(INSERTS):
        body = _PARAMETER.sub(r"new.parameter\1", statement.replace(HAS_ROOM, ""))
        execute(f"""CREATE TEMP TRIGGER {_VIEW}_{index} INSTEAD OF INSERT ON {_VIEW} WHEN new.statement = {index}
            BEGIN {body}; END""")
