"""Calculations that the backends share."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from actors.entities._partition_map import CHANNEL_PREFIX

lazy from ._protocol import EntityId, WriteBatch

MESSAGE_COLUMNS: Final = (
    "id, partition, kind, key, message_type, data, due, reminder, every, attempts, error, unfinished, scheduled"
)
"""The columns of `tenure_entity_messages` in the field order of `StoredMessage`."""

FENCED_RELEASE: Final = (
    "a newer release of Tenure has upgraded this entity store to format 2; stop this process and start that release"
)
"""The error that a migrated store gives to a process of format 1 that is still running."""


def is_empty(batch: WriteBatch) -> bool:
    """Return whether the batch has no writes."""
    return not (batch.states or batch.replies or batch.added or batch.updated or batch.consumed or batch.is_recorded)


def single_state(epochs: Mapping[str, int], batch: WriteBatch) -> tuple[str, int, str, bytes, int, bytes] | None:
    """Return the partition, epoch, type, key, version and data if a commit writes only one state, besides replies."""
    if len(epochs) != 1 or len(batch.states) != 1 or batch.is_recorded or batch.added or batch.updated:
        return None
    [(partition, epoch)], [((kind, key), state)] = epochs.items(), batch.states.items()
    return None if state is None or batch.consumed else (partition, epoch, kind, key, state.version, state.data)


def without_skipped_channels(partitions: Sequence[str], skip: Collection[EntityId]) -> Sequence[str]:
    """Omit the partitions of skipped channels, so that the backlog of an unavailable channel is never scanned.

    An app's outboxes have a key for each topic or queue, so their partitions stay.
    """
    channels = {kind for kind, key in skip if kind.startswith(CHANNEL_PREFIX) and not key}
    return [name for name in partitions if name.rpartition("/")[0] not in channels] if channels else partitions


HAS_DATA: Final = """SELECT CAST(EXISTS (SELECT 1 FROM tenure_entity_states WHERE kind = {0}) OR EXISTS (
    SELECT 1 FROM tenure_entity_messages WHERE partition > {0} || '/' AND partition < {0} || '0') AS integer)"""
"""`EntityStore.has_data`, for the placeholder of the type. A zero is the character after a slash."""
