"""The format version and partition map that every store keeps with its data."""

from collections.abc import Sequence
from typing import Any, Final

from actors._errors import InvalidSetting
from actors.entities._partition_map import DEFAULT_PARTITIONS, HASH, MAX_PARTITIONS, SEED
from leases import NewerFormat, NotAStore
from lifecycle._util._environment import id_random
from lifecycle._util._struct import Struct

FORMAT: Final = 2
"""Changing a schema requires a new version, a migration and a fixture in tests/formats."""

SELECT_METADATA: Final = "SELECT * FROM tenure_entity_meta"
"""Names no columns, because a newer format guarantees only that the first one is its version."""

_ANY_COUNT: Final = "any-"
"""Starts the ID of a store that was created without a partition count, as by a migration that imports no app."""


class StoreMetadata(Struct, frozen=True):
    """A store's format version, its random ID and its number of partitions per entity type."""

    format: int
    id: str
    partitions: int


def new_metadata_row(partitions: int | None) -> tuple[int, str, str, int, int]:
    """Return the row of `tenure_entity_meta` for a new store."""
    store_id = f"{'' if partitions else _ANY_COUNT}{id_random().getrandbits(64):016x}"
    return FORMAT, store_id, HASH, SEED, partitions or DEFAULT_PARTITIONS


def adopt_count(rows: Sequence[Sequence[Any]], partitions: int | None) -> str | None:
    """Return an update that sets the count of an unused store that was created without one, if `rows` may need it.

    It also changes the ID, which stops a process that has opened the store with the other count.
    """
    match rows:
        case [[version, str(store_id), _, _, stored]] if version == FORMAT and store_id.startswith(_ANY_COUNT):
            tables = "partitions", "hosts", "states", "messages"
            is_unused = " AND ".join(f"NOT EXISTS (SELECT 1 FROM tenure_entity_{name})" for name in tables)
            update = f"""UPDATE tenure_entity_meta SET partitions = {partitions}, id = replace(id, '{_ANY_COUNT}', '')
                WHERE id LIKE '{_ANY_COUNT}%' AND {is_unused}"""
            return None if partitions in (None, stored) else update
        case _:
            return None


def check_partitions(partitions: object) -> None:
    """Raise `InvalidSetting` unless `partitions` is None or a valid count."""
    if partitions is not None and not (type(partitions) is int and 1 <= partitions <= MAX_PARTITIONS):
        raise InvalidSetting(f"partitions must be an integer from 1 to {MAX_PARTITIONS} (got {partitions!r})")


def check_metadata(uid: str, rows: Sequence[Sequence[Any]], partitions: int | None) -> StoreMetadata:
    """Validate the rows of `tenure_entity_meta`. Raises `NotAStore`, `NewerFormat` or `InvalidSetting`."""
    match rows:
        case [[int(version), *_]] if version > FORMAT:
            raise NewerFormat(uid, "tenure_entity_meta", version, FORMAT)
        case [[int(version), str(store_id), str(hash_name), int(seed), int(stored)]] if 1 <= stored <= MAX_PARTITIONS:
            if (hash_name, seed) != (HASH, SEED):
                raise InvalidSetting(
                    f"{uid} partitions its keys by {hash_name} with seed {seed}, but this version of Tenure uses "
                    f"{HASH} with seed {SEED}. Nothing was written."
                )
            if partitions not in (None, stored):
                raise InvalidSetting(
                    f"partitions must be {stored}, the count that {uid} was created with (got {partitions}). To "
                    "change it, copy the data to a new store with `tenure entities export` and `import --partitions`."
                )
            return StoreMetadata(version, store_id, stored)
        case _:
            raise NotAStore(uid, "the table tenure_entity_meta is corrupt; restore the database from a backup")
