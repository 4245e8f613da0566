"""The file in which the ids of one counter are kept between processes: how it is read and replaced.

Blocking. Loaded when the first such file is used, with the libraries that it needs.
"""

from __future__ import annotations

import hashlib
import logging
from typing import TYPE_CHECKING, Annotated, Final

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

from ._block import IdBlock, KeptIds
from ._counter import CounterPlace

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

    from lifecycle import FileLayer

_log = logging.getLogger("tenure.leases.ids")

CACHE_FORMAT: Final = 1
"""The format of the files that this version writes, and the newest that it reads."""

MOST_BLOCKS: Final = 64
"""How many blocks a file keeps. Of more the lowest are forgotten: their ids are never given."""


class _Head(msgspec.Struct):
    """What every format has."""

    format: Annotated[int, msgspec.Meta(ge=1)]


class _Content(msgspec.Struct):
    """Format 1."""

    format: int
    store: str
    key: str
    lease: int
    high: Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
    blocks: tuple[IdBlock, ...]


def cache_path(directory: Path, store: str, key: str) -> Path:
    """The file of a counter. Its name is a digest, since uids and keys may be long and hold anything."""
    digest = hashlib.blake2b(f"{store}\n{key}".encode(), digest_size=16).hexdigest()
    return directory / f"{digest}.ids"


def read_kept(layer: FileLayer, directory: Path, place: CounterPlace) -> KeptIds:
    """What is kept of a counter. Nothing, if the file is not there or is of another one, such as an earlier one of the
    same name whose lease has ended. Fields that this version does not know are passed over. Raises EnvelopeCorrupt,
    EnvelopeUnreadable and FormatTooNew."""
    path = cache_path(directory, place.store, place.key)
    try:
        _, data = read_envelope(layer, path)
        found = msgspec.json.decode(data, type=_Head).format
        if found > CACHE_FORMAT:
            raise FormatTooNew(f"file {str(path)!r}", found, CACHE_FORMAT)
        content = msgspec.json.decode(data, type=_Content)
    except EnvelopeMissing:
        return KeptIds()
    except msgspec.MsgspecError as error:
        raise EnvelopeCorrupt(path, "the content is not a valid ID cache") from error
    if CounterPlace(content.store, content.key, content.lease) != place:
        return KeptIds()
    return KeptIds(content.high, content.blocks)


def _quarantine_path(layer: FileLayer, path: Path) -> Path:
    """An unused name for a damaged file, so that an earlier one is not overwritten. Requires the directory lock."""
    target, number = path.with_name(f"{path.name}.damaged"), 1
    while layer.status(target) is not None:
        number += 1
        target = path.with_name(f"{path.name}.{number}.damaged")
    return target


def write_kept(
    layer: FileLayer, directory: Path, place: CounterPlace, kept: KeptIds, spent: Collection[IdBlock] = ()
) -> None:
    """Keep this besides what is there, without the blocks that are spent; the highest id is never lowered. It is
    durable when this returns. A damaged file is renamed to end in `.damaged`.

    Holds the lock of the directory meanwhile. Raises DirectoryInUse if somebody else has it, PersistFailed,
    EnvelopeUnreadable, OSError, and FormatTooNew for a later format, which changes nothing.
    """
    with lock_directory(layer, directory):
        path = cache_path(directory, place.store, place.key)
        try:
            old = read_kept(layer, directory, place)
        except EnvelopeCorrupt:
            target = _quarantine_path(layer, path)
            layer.rename(path, target)
            _log.warning("The id cache file %s is damaged and was renamed to %s", path, target.name)
            old = KeptIds()
        together = {*old.blocks, *kept.blocks}.difference(spent)
        blocks = tuple(sorted(together, key=lambda block: block.first)[-MOST_BLOCKS:])
        high = max(old.high, kept.high)
        if (high, blocks) != (old.high, old.blocks):
            content = _Content(CACHE_FORMAT, place.store, place.key, place.lease, high, blocks)
            persist(layer, path, seal_envelope(0, msgspec.json.encode(content)))
