"""The entity tables of a SQLite file."""

from typing import Any, Final
lazy from sqlite3 import Connection

from actors.entities._stores._common import FENCED_RELEASE
from actors.entities._stores._metadata import SELECT_METADATA, adopt_count, new_metadata_row

# Tables with values keep their rowid: a search of a WITHOUT ROWID table reads every large row that it passes.
_FORMAT_1: Final = (
    """CREATE TABLE tenure_entity_meta (
        format INTEGER NOT NULL,
        id TEXT NOT NULL,
        hash TEXT NOT NULL,
        seed INTEGER NOT NULL,
        partitions INTEGER NOT NULL
    )""",
    "CREATE TABLE tenure_entity_partitions (name TEXT PRIMARY KEY, epoch INTEGER NOT NULL) WITHOUT ROWID",
    """CREATE TABLE tenure_entity_states (
        kind TEXT NOT NULL,
        key BLOB NOT NULL,
        version INTEGER NOT NULL,
        data BLOB NOT NULL,
        PRIMARY KEY (kind, key)
    )""",
    """CREATE TABLE tenure_entity_replies (
        kind TEXT NOT NULL,
        key BLOB NOT NULL,
        request_id BLOB NOT NULL,
        message_type TEXT NOT NULL,
        expires REAL NOT NULL,
        data BLOB NOT NULL,
        PRIMARY KEY (kind, key, request_id)
    )""",
    "CREATE INDEX tenure_entity_replies_by_expiry ON tenure_entity_replies (expires)",
    """CREATE TABLE tenure_entity_messages (
        seq INTEGER PRIMARY KEY,
        id BLOB NOT NULL UNIQUE,
        partition TEXT NOT NULL,
        kind TEXT NOT NULL,
        key BLOB NOT NULL,
        message_type TEXT NOT NULL,
        due REAL,
        reminder BLOB,
        every REAL,
        attempts INTEGER NOT NULL,
        error TEXT NOT NULL,
        data BLOB NOT NULL
    )""",
    "CREATE INDEX tenure_entity_messages_by_partition ON tenure_entity_messages (partition, due)",
    "CREATE INDEX tenure_entity_messages_by_due ON tenure_entity_messages (due)",
    "CREATE INDEX tenure_entity_reminders ON tenure_entity_messages (kind, key) WHERE reminder IS NOT NULL",
)

# The owners have their own table so that the statement with which format 1 acquires partitions stays valid, and fails
# with the trigger's message.
_FORMAT_2: Final = (
    """CREATE TABLE tenure_entity_hosts (
        id TEXT PRIMARY KEY,
        renewed INTEGER NOT NULL,
        info TEXT NOT NULL
    ) WITHOUT ROWID""",
    """CREATE TABLE tenure_entity_owners (
        name TEXT PRIMARY KEY,
        owner TEXT NOT NULL,
        last_commit INTEGER NOT NULL
    ) WITHOUT ROWID""",
    "ALTER TABLE tenure_entity_messages ADD unfinished INTEGER NOT NULL DEFAULT 0",
    "ALTER TABLE tenure_entity_messages ADD scheduled REAL",
    "UPDATE tenure_entity_partitions SET epoch = epoch + 1",
    f"""CREATE TRIGGER tenure_entity_format_1 BEFORE INSERT ON tenure_entity_partitions WHEN new.epoch = 1
        BEGIN SELECT raise(ABORT, '{FENCED_RELEASE}'); END""",
    "UPDATE tenure_entity_meta SET format = 2",
)

SCHEMA: Final = _FORMAT_1 + _FORMAT_2


def read_metadata(connection: Connection) -> list[Any] | None:
    """Return the rows of `tenure_entity_meta`, or None if the file has no entity tables."""
    if not connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'tenure_entity_meta'").fetchall():
        return None
    return connection.execute(SELECT_METADATA).fetchall()


def migrate(connection: Connection, partitions: int | None) -> list[Any]:
    """Create or upgrade the tables unless another process already has, and return the rows of `tenure_entity_meta`."""
    if read_metadata(connection) is None:
        for statement in _FORMAT_1:
            connection.execute(statement)
        connection.execute("INSERT INTO tenure_entity_meta VALUES (1, ?, ?, ?, ?)", new_metadata_row(partitions)[1:])
    if connection.execute(SELECT_METADATA).fetchone()[0] == 1:
        for statement in _FORMAT_2:
            connection.execute(statement)
    if update := adopt_count(connection.execute(SELECT_METADATA).fetchall(), partitions):
        connection.execute(update)
    return connection.execute(SELECT_METADATA).fetchall()
