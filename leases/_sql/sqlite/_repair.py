"""Find and create the indexes and triggers that a file lacks, from the statements that create its tables."""

import re
from collections.abc import Mapping, Sequence
lazy from sqlite3 import Connection

from lifecycle._util._logs import get_logger

_log = get_logger("tenure.leases.sqlite")


def missing_objects(connection: Connection, schema: Sequence[str]) -> dict[str, str]:
    """Return the statements of `schema` whose index or trigger does not exist, by its name."""
    existing = {name for (name,) in connection.execute("SELECT name FROM sqlite_master")}
    matches = (re.match(r"CREATE (?:UNIQUE )?(?:INDEX|TRIGGER) (\w+)", statement) for statement in schema)
    return {match[1]: match.string for match in matches if match and match[1] not in existing}


def file_size(connection: Connection) -> int:
    """Return the bytes of the database, including those that are still in the write-ahead log."""
    return int(
        connection.execute("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size").fetchone()[0]
    )


def repair(connection: Connection, uid: str, schema: Sequence[str], before: Mapping[str, Sequence[str]]) -> None:
    """In a write transaction, create each missing object, after the statements that `before` has for its name."""
    missing = missing_objects(connection, schema)  # Another process may have created them.
    for name, definition in missing.items():
        for statement in (*before.get(name, ()), definition):
            connection.execute(statement)
    if missing:
        _log.warning("Created the missing %s in %s.", ", ".join(missing), uid, extra={"store": uid})
