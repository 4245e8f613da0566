"""Encode the arguments of the stored routines."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from actors.entities._stores._common import single_state
from leases.postgres._binary import bigint, bigint_array, bytea_array, double, double_array, text_array

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from actors.entities._stores._protocol import EntityId, Renewal, RequestKey, WriteBatch

_ONE_PACKET_BYTES: Final = 1000


def renewal_arguments(renewal: Renewal) -> list[bytes | None]:
    """Encode the arguments of `tenure_entity_renew` that follow the store's ID and format."""
    names = sorted(renewal.moves)
    return [
        renewal.host.encode(),
        None if renewal.info is None else renewal.info.encode(),
        text_array(renewal.evict),
        bigint_array(renewal.evict.values()),
        text_array(names),
        bigint_array([renewal.moves[name][0] for name in names]),
        text_array([renewal.moves[name][1] for name in names]),
    ]


def turn_arguments(epochs: Mapping[str, int], batch: WriteBatch) -> list[bytes] | None:
    """Encode the parameters of `PUT_STATE` or `PUT_STATE_AND_REPLY` after the first, if the batch is one small turn.

    A plain statement holds its lock until the Sync message. So it is limited to prepared requests that libpq sends with
    one system call and in one packet, which no pause or network fault can split.
    """
    if len(batch.replies) > 1 or (row := single_state(epochs, batch)) is None:
        return None
    partition, epoch, kind, key, version, data = row
    arguments = [bigint(batch.number), partition.encode(), bigint(epoch), kind.encode(), key, bigint(version), data]
    for (kind, key, request_id), reply in batch.replies.items():
        arguments += kind.encode(), key, request_id, reply.message_type.encode(), double(reply.ttl), reply.data
    return arguments if sum(map(len, arguments)) <= _ONE_PACKET_BYTES else None


def entity_arrays(entities: Collection[EntityId | RequestKey]) -> tuple[bytes, bytes]:
    """Encode the arrays of type names and keys."""
    return text_array([entity[0] for entity in entities]), bytea_array([entity[1] for entity in entities])


def request_arrays(requests: Collection[RequestKey]) -> tuple[bytes, bytes, bytes]:
    """Encode the arrays of type names, keys and request IDs."""
    return *entity_arrays(requests), bytea_array([request[2] for request in requests])


def batch_arrays(batch: WriteBatch) -> list[bytes | None]:
    """Encode the arguments of `tenure_entity_commit_batch` for the writes. NULL arguments skip their statement."""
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
    if updated := batch.updated.values():
        arrays += (
            bytea_array(batch.updated),
            double_array([m.due for m in updated]),
            bigint_array([m.attempts for m in updated]),
            text_array([m.error for m in updated]),
            bigint_array([m.unfinished for m in updated]),
            double_array([m.scheduled for m in updated]),
        )
    else:
        arrays += (None,) * 6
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
            bigint_array([m.unfinished for m in added]),
            double_array([m.scheduled for m in added]),
        )
    else:
        arrays += (None,) * 13
    return arrays
