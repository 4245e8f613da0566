"""Blocking I/O for ID cache files. Imported on first use to keep startup fast."""

import hashlib
from collections.abc import Collection
from pathlib import Path
from typing import Annotated, Final

import msgspec

from lifecycle import (
    EnvelopeCorrupt,
    EnvelopeMissing,
    FormatTooNew,
    lock_directory,
    persist,
    read_envelope,
    seal_envelope,
)
from lifecycle._util._logs import get_logger
lazy from lifecycle import FileLayer

from .._store._uid import former_uid
from ._block import CachedIds, IdBlock
from ._counter import CounterLocation

_log = get_logger("tenure.leases.ids")

CACHE_FORMAT: Final = 1
"""The format version that is written, and the newest that can be read."""

MAX_BLOCKS: Final = 64
"""Maximum blocks per file. Beyond this the lowest are dropped, and their IDs are never used."""


class _CacheHeader(msgspec.Struct):
    """The field common to all format versions."""

    format: Annotated[int, msgspec.Meta(ge=1)]


class _CacheContent(msgspec.Struct):
    """Format 1."""

    format: int
    store: str
    key: str
    lease: int
    high: Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
    blocks: tuple[IdBlock, ...]


def cache_path(directory: Path, store: str, key: str) -> Path:
    """Return a counter's cache file. The name is a hash because UIDs and keys may not be valid file names."""
    digest = hashlib.blake2b(f"{store}\n{key}".encode(), digest_size=16).hexdigest()
    return directory / f"{digest}.ids"


def read_cache(layer: FileLayer, directory: Path, place: CounterLocation) -> CachedIds:
    """Read a counter's cached state, ignoring unknown fields.

    The state is empty if the file is missing or belongs to another counter, such as one with an earlier lease. Raises
    `EnvelopeCorrupt`, `EnvelopeUnreadable` or `FormatTooNew`.
    """
    path = cache_path(directory, place.store, place.key)
    try:
        _, data = read_envelope(layer, path)
        found = msgspec.json.decode(data, type=_CacheHeader).format
        if found > CACHE_FORMAT:
            raise FormatTooNew(f"file {str(path)!r}", found, CACHE_FORMAT)
        content = msgspec.json.decode(data, type=_CacheContent)
    except EnvelopeMissing:
        if (former := former_uid(place.store)) != place.store:
            return read_cache(layer, directory, CounterLocation(former, place.key, place.lease))
        return CachedIds()
    except msgspec.MsgspecError as error:
        raise EnvelopeCorrupt(path, "the content is not a valid ID cache") from error
    if CounterLocation(content.store, content.key, content.lease) != place:
        return CachedIds()
    return CachedIds(content.high, content.blocks)


def _quarantine_path(layer: FileLayer, path: Path) -> Path:
    """Return an unused name for a corrupt file. The caller must hold the directory lock."""
    target, number = path.with_name(f"{path.name}.damaged"), 1
    while layer.status(target) is not None:
        number += 1
        target = path.with_name(f"{path.name}.{number}.damaged")
    return target


def write_cache(
    layer: FileLayer, directory: Path, place: CounterLocation, kept: CachedIds, spent: Collection[IdBlock] = ()
) -> None:
    """Durably merge `kept` into the cache file and remove the `spent` blocks, under the directory lock.

    The high-water mark never decreases. A corrupt file is renamed to `*.damaged`. Raises `DirectoryInUse`,
    `PersistFailed`, `EnvelopeUnreadable`, `OSError`, or `FormatTooNew` (which leaves the file unchanged).
    """
    with lock_directory(layer, directory):
        path = cache_path(directory, place.store, place.key)
        try:
            old = read_cache(layer, directory, place)
        except EnvelopeCorrupt:
            target = _quarantine_path(layer, path)
            layer.rename(path, target)
            _log.warning("The id cache file %s is damaged and was renamed to %s", path, target.name)
            old = CachedIds()
        together = {*old.blocks, *kept.blocks}.difference(spent)
        blocks = tuple(sorted(together, key=lambda block: block.first)[-MAX_BLOCKS:])
        high = max(old.high, kept.high)
        if (high, blocks) != (old.high, old.blocks):
            content = _CacheContent(CACHE_FORMAT, place.store, place.key, place.lease, high, blocks)
            persist(layer, path, seal_envelope(0, msgspec.json.encode(content)))
