"""The SQL that reports the ends of jobs to their entities; see `actors._jobs.table._ends`."""

import json
from collections.abc import Iterable
from hashlib import blake2b
from typing import Final

from actors._jobs.table._ends import MESSAGE_TYPE, EndMessage, Recipient, encode_end, success_json

from ._schema import CANCELLED, FAILED, SUCCEEDED
lazy from ._transaction import JobTransaction

_JOB: Final = f"""
    SELECT notify, id, (SELECT name FROM tenure_job_queues WHERE id = queue),
        CASE WHEN state < {FAILED} THEN {CANCELLED} ELSE state END, attempts, result
    FROM tenure_jobs WHERE rowid = ? AND notify IS NOT NULL AND is_failed IS NOT 1"""
_INSERT: Final = f"""
    INSERT INTO tenure_entity_messages (id, partition, kind, key, message_type, due, attempts, error, data, scheduled)
    VALUES (?, ?, ?, ?, '{MESSAGE_TYPE}', 0, 0, '', ?, ?)"""


def report_ends(tx: JobTransaction, rowids: Iterable[int], unkept_result: bytes = b"") -> None:
    """Tell the entities of those jobs that have one. A job that is unfinished is about to be deleted."""
    execute = tx.connection.execute
    for entity, id, queue, state, attempts, result in [row for each in rowids for row in execute(_JOB, (each,))]:
        attempt = json.dumps([{}, *json.loads(attempts)][-1]) if state == FAILED else success_json(unkept_result)
        data = encode_end(id, queue, state, attempt, (state == SUCCEEDED and result) or b"")
        # Randomness would keep a simulation from repeating.
        message_id = blake2b(ascii((tx.app, id, tx.take_at())).encode(), digest_size=16).digest()
        recipient = Recipient.decode(entity)
        if execute("SELECT 1 FROM sqlite_master WHERE name = 'tenure_entity_meta'").fetchall():
            [(partitions,)] = execute("SELECT partitions FROM tenure_entity_meta")
            execute(_INSERT, (message_id, recipient.partition(partitions), recipient.kind, recipient.key, data, tx.now))
        else:
            tx.ends += (EndMessage(message_id, recipient, data, tx.now),)
