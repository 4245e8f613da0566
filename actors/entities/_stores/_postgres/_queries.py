"""The SQL of each store operation, and the parameters of a commit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from actors.entities._stores._common import MESSAGE_COLUMNS, single_state

from ._binary import bigint, bigint_array, bytea_array, double, double_array, text_array
from ._schema import NOW

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from actors.entities._stores._protocol import EntityId, RequestKey, WriteBatch

# Each statement is planned once per connection, often while the tables are still empty. These settings, and the LATERAL
# subqueries below, leave the planner only index lookups, whatever the statistics say.
PLANNER_SETTINGS: Final = """
    SET plan_cache_mode = force_generic_plan;
    SET enable_seqscan = off;
    SET enable_bitmapscan = off;
    SET enable_sort = off;
    SET enable_incremental_sort = off;
    SET max_parallel_workers_per_gather = 0;
    SET jit = off;"""

ACQUIRE: Final = "CALL tenure_entity_acquire(NULL, $1)"
COMMIT: Final = f"CALL tenure_entity_commit(NULL, {', '.join(f'${number}' for number in range(1, 31))})"
CHECK_EPOCHS: Final = """SELECT json_agg(f.name) FROM (SELECT unnest($1::text[]), unnest($2::bigint[])) f (name, epoch)
    WHERE f.epoch IS DISTINCT FROM (SELECT epoch FROM tenure_entity_partitions WHERE name = f.name)"""

_FENCED: Final = "FROM tenure_entity_partitions WHERE name = $1 AND epoch = $2 FOR SHARE"
_PUT_STATE: Final = f"""INSERT INTO tenure_entity_states SELECT $3::text, $4::bytea, $5::bigint, $6::bytea {_FENCED}
    ON CONFLICT (kind, key) DO UPDATE SET version = excluded.version, data = excluded.data"""
_PUT_STATE_AND_REPLY: Final = f"""WITH written AS ({_PUT_STATE} RETURNING 1)
    INSERT INTO tenure_entity_replies
    SELECT $7::text, $8::bytea, $9::bytea, $10::text, {NOW} + $11::float8, $12::bytea FROM written
    ON CONFLICT (kind, key, request_id)
    DO UPDATE SET message_type = excluded.message_type, expires = excluded.expires, data = excluded.data"""
_ONE_PACKET_BYTES: Final = 1000

# One statement, so that states, reminders and replies come from one snapshot in one round trip.
LOAD: Final = f"""
    SELECT e.kind, e.key, found.* FROM unnest($1::text[], $2::bytea[]) e (kind, key), LATERAL (
        SELECT data, version, NULL::bytea, NULL::text, NULL::float8 FROM tenure_entity_states
        WHERE kind = e.kind AND key = e.key
        UNION ALL
        SELECT id, NULL, reminder, NULL, NULL FROM tenure_entity_messages
        WHERE kind = e.kind AND key = e.key AND reminder IS NOT NULL OFFSET 0
    ) found
    UNION ALL
    SELECT r.kind, r.key, found.* FROM unnest($3::text[], $4::bytea[], $5::bytea[]) r (kind, key, id), LATERAL (
        SELECT data, NULL::bigint, request_id, message_type, expires - {NOW} AS ttl FROM tenure_entity_replies
        WHERE kind = r.kind AND key = r.key AND request_id = r.id LIMIT 1
    ) found WHERE ttl > 0"""

_FIRST_DUE_AFTER: Final = "(SELECT due FROM tenure_entity_messages WHERE due > {} ORDER BY due LIMIT 1)"
# Searching by partition makes the cost independent of the backlog of other nodes. The last row has the next due time.
DUE: Final = f"""
    SELECT page.* FROM (VALUES ('-infinity'::float8, 0::float8), (0, $2::float8)) span (after, until), LATERAL (
        SELECT m.* FROM unnest($1::text[]) p (name), LATERAL (
            SELECT seq, {MESSAGE_COLUMNS} FROM tenure_entity_messages
            WHERE partition = p.name AND due > span.after AND due <= span.until
                AND (kind, key) NOT IN (SELECT unnest($4::text[]), unnest($5::bytea[]))
            ORDER BY due, seq LIMIT $3
        ) m
        WHERE {_FIRST_DUE_AFTER.format("span.after")} <= span.until
        ORDER BY due, seq LIMIT $3
    ) page
    UNION ALL
    SELECT NULL, NULL, NULL, NULL, NULL, NULL, NULL, {_FIRST_DUE_AFTER.format("$2")}, NULL, NULL, NULL, NULL
    ORDER BY due, seq"""

PURGE: Final = f"""DELETE FROM tenure_entity_replies WHERE ctid = ANY (ARRAY(
    SELECT ctid FROM tenure_entity_replies WHERE expires <= {NOW} LIMIT {{:d}} FOR UPDATE SKIP LOCKED))"""
BACKLOG: Final = """SELECT
    (SELECT count(*) FROM (SELECT FROM tenure_entity_messages WHERE due <= $1 ORDER BY due LIMIT $2) pending),
    (SELECT count(*) FROM (SELECT FROM tenure_entity_messages WHERE due IS NULL ORDER BY due LIMIT $2) dead)"""


def small_commit(epochs: Mapping[str, int], batch: WriteBatch) -> tuple[str, list[bytes]] | None:
    """Return a statement and its parameters if the batch is one small turn. It writes no row if the epoch is stale.

    This takes about a quarter less CPU than the procedure. Its lock lasts until the Sync message, so it is limited to
    requests that libpq sends with one system call and in one packet, which no pause or network fault can split.
    """
    if len(batch.replies) > 1 or (row := single_state(epochs, batch)) is None:
        return None
    partition, epoch, kind, key, version, data = row
    parameters = [partition.encode(), bigint(epoch), kind.encode(), key, bigint(version), data]
    for (kind, key, request_id), reply in batch.replies.items():
        parameters += kind.encode(), key, request_id, reply.message_type.encode(), double(reply.ttl), reply.data
    if sum(map(len, parameters)) > _ONE_PACKET_BYTES:
        return None
    return _PUT_STATE_AND_REPLY if batch.replies else _PUT_STATE, parameters


def entity_arrays(entities: Collection[EntityId | RequestKey]) -> tuple[bytes, bytes]:
    """Encode the arrays of type names and keys."""
    return text_array([entity[0] for entity in entities]), bytea_array([entity[1] for entity in entities])


def request_arrays(requests: Collection[RequestKey]) -> tuple[bytes, bytes, bytes]:
    """Encode the arrays of type names, keys and request IDs."""
    return *entity_arrays(requests), bytea_array([request[2] for request in requests])


def batch_arrays(batch: WriteBatch) -> list[bytes | None]:
    """Encode the arguments of `tenure_entity_commit` after the epochs. NULL arguments skip their statement."""
    arrays: list[bytes | None] = []
    if states := {entity: state for entity, state in batch.states.items() if state is not None}:
        arrays += entity_arrays(states)
        arrays += bigint_array([s.version for s in states.values()]), bytea_array([s.data for s in states.values()])
    else:
        arrays += (None,) * 4
    if len(states) < len(batch.states):
        arrays += entity_arrays([entity for entity in batch.states if entity not in states])
    else:
        arrays += (None,) * 2
    if replies := batch.replies.values():
        arrays += (
            *request_arrays(batch.replies),
            text_array([r.message_type for r in replies]),
            double_array([r.ttl for r in replies]),
            bytea_array([r.data for r in replies]),
        )
    else:
        arrays += (None,) * 6
    arrays.append(bytea_array(batch.consumed) if batch.consumed else None)
    if failed := batch.failed.values():
        arrays += (
            bytea_array(batch.failed),
            double_array([m.due for m in failed]),
            bigint_array([m.attempts for m in failed]),
            text_array([m.error for m in failed]),
        )
    else:
        arrays += (None,) * 4
    if added := batch.added.values():
        arrays += (
            bytea_array(batch.added),
            text_array([m.partition for m in added]),
            text_array([m.kind for m in added]),
            bytea_array([m.key for m in added]),
            text_array([m.message_type for m in added]),
            bytea_array([m.data for m in added]),
            double_array([m.due for m in added]),
            bytea_array([m.reminder for m in added]),
            double_array([m.every for m in added]),
            bigint_array([m.attempts for m in added]),
            text_array([m.error for m in added]),
        )
    else:
        arrays += (None,) * 11
    return arrays
