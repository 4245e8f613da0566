"""The file format. Changing it requires a new `FORMAT`, a migration and a fixture in tests/formats."""

from typing import Final

APPLICATION_ID: Final = int.from_bytes(b"Tenu")
FORMAT: Final = 1

# Keys and names are UTF-8 blobs because they may contain NUL.
SCHEMA: Final = (
    f"PRAGMA application_id = {APPLICATION_ID}",
    """CREATE TABLE meta (
        format INTEGER NOT NULL,
        cluster TEXT NOT NULL,          -- random id of this store
        revision INTEGER NOT NULL,
        compacted INTEGER NOT NULL,     -- oldest readable revision, or 0
        history_size INTEGER NOT NULL,  -- bytes of overwritten and deleted versions
        boot_id TEXT NOT NULL,          -- the boot that uptime and leases.expires refer to
        uptime REAL NOT NULL            -- at the last commit
    )""",
    f"INSERT INTO meta VALUES ({FORMAT}, lower(hex(randomblob(8))), 1, 0, 0, '', 0)",
    "CREATE TABLE leases (id INTEGER PRIMARY KEY, ttl INTEGER NOT NULL, expires REAL NOT NULL)",
    "CREATE INDEX leases_by_expiry ON leases (expires)",
    """CREATE TABLE changes (           -- one row per put or delete
        id INTEGER PRIMARY KEY,
        key BLOB NOT NULL,
        create_revision INTEGER NOT NULL,
        mod_revision INTEGER NOT NULL,
        version INTEGER NOT NULL,       -- 0 for a delete
        lease INTEGER NOT NULL,
        previous INTEGER,               -- the change that this one supersedes
        previous_size INTEGER NOT NULL,
        value BLOB NOT NULL
    )""",
    "CREATE INDEX changes_by_revision ON changes (mod_revision)",
    """CREATE TABLE keys (              -- the latest change of each existing key, maintained by triggers
        key BLOB PRIMARY KEY,
        change INTEGER NOT NULL,
        create_revision INTEGER NOT NULL,
        mod_revision INTEGER NOT NULL,
        version INTEGER NOT NULL,
        lease INTEGER NOT NULL,
        size INTEGER NOT NULL
    ) WITHOUT ROWID""",
    "CREATE INDEX keys_by_lease ON keys (lease)",
    """CREATE TRIGGER apply_put AFTER INSERT ON changes WHEN new.version > 0 BEGIN
        REPLACE INTO keys VALUES (new.key, new.id, new.create_revision, new.mod_revision, new.version, new.lease,
                                  length(new.key) + length(new.value));
    END""",
    """CREATE TRIGGER apply_delete AFTER INSERT ON changes WHEN new.version = 0 BEGIN
        DELETE FROM keys WHERE key = new.key;
    END""",
    """CREATE TRIGGER count_history AFTER INSERT ON changes WHEN new.previous_size > 0 BEGIN
        UPDATE meta SET history_size = history_size + new.previous_size;
    END""",
    """CREATE TABLE payloads (
        lease INTEGER NOT NULL,
        name BLOB NOT NULL,
        size INTEGER NOT NULL,
        value BLOB NOT NULL,
        PRIMARY KEY (lease, name)
    )""",
)
TABLES: Final = frozenset(statement.split()[2] for statement in SCHEMA if statement.startswith("CREATE TABLE"))

# The end of a lease has deleted only the keys that were listed.
_REBUILD_KEYS: Final = (
    "DELETE FROM keys",
    """INSERT INTO keys SELECT key, id, create_revision, mod_revision, version, lease, length(key) + length(value)
        FROM changes WHERE id IN (SELECT max(id) FROM changes GROUP BY key) AND version > 0
            AND (lease = 0 OR lease IN (SELECT id FROM leases))""",
)
_RECOUNT: Final = """UPDATE meta SET
    history_size = (SELECT coalesce(sum(previous_size), 0) FROM changes WHERE mod_revision > compacted)"""
BEFORE_REPAIR: Final = {"apply_put": _REBUILD_KEYS, "apply_delete": _REBUILD_KEYS, "count_history": (_RECOUNT,)}
"""The statements that make up for the writes that a trigger has missed."""
