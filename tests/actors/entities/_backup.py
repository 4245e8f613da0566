"""The last step of the tests that run entities in several processes."""

import io
import re
import tempfile

from actors.entities._admin._session import open_transaction
from actors.entities._admin._transfer import export_store, import_store


def stored_rows(url):
    """Return every column of the states, replies and messages. Of a message's `seq`, only the order matters."""
    with open_transaction(url, "test") as (transaction, _):
        return {
            "states": sorted(transaction.rows("SELECT * FROM tenure_entity_states")),
            "replies": sorted(transaction.rows("SELECT * FROM tenure_entity_replies")),
            "messages": [row[1:] for row in transaction.rows("SELECT * FROM tenure_entity_messages ORDER BY seq")],
        }


def _export(url):
    export_store(url, output := io.BytesIO(), print)
    return output.getvalue()


def assert_backup_restores(url, target=None):
    """Export a stopped app's store, import it into `target` or a new SQLite file, compare both, and return the rows."""
    rows, backup = stored_rows(url), _export(url)
    if rows != stored_rows(url):  # The last commit of a killed process has arrived.
        rows, backup = stored_rows(url), _export(url)
    with tempfile.TemporaryDirectory() as folder:
        target = target or f"sqlite:{folder}/restored.db?timeout=60"
        import_store(target, io.BufferedReader(io.BytesIO(backup)), None, replace=False, warn=print)
        for table, restored in stored_rows(target).items():
            assert restored == rows[table], f"the restored {table} differ: {[*{*restored} ^ {*rows[table]}][:2]}"
        # The restored store has no jobs for its header to describe.
        assert _export(target) == re.sub(rb',"jobs":{.*?}', b"", backup, count=1), "its export differs"
    return rows
