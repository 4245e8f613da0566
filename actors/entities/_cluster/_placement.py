"""The ownership record and the sans-I/O rules that assign partitions to hosts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from xxhash import xxh3_64_intdigest

from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence


class HostRecord(Struct, frozen=True):
    """A host's JSON record in the coordination store. Readers ignore unknown fields."""

    id: str
    """Unique for each `open_entities` block. It is also the export name of the host's gateway."""
    node: str
    store: str
    """The ID of the entity store."""
    kinds: tuple[str, ...]
    is_available: bool
    """Whether the host accepts partitions."""
    owns: tuple[str, ...]
    format: Literal[1] = 1


def place(partitions: Mapping[str, str], hosts: Sequence[HostRecord]) -> dict[str, HostRecord]:
    """Designate a host for each partition, given its kind. `hosts` are ordered newest first, which breaks ties.

    Rendezvous hashing by node name moves only the partitions of a node that joins or leaves.
    """
    placement: dict[str, HostRecord] = {}
    for name, kind in partitions.items():
        candidates = [host for host in hosts if host.is_available and kind in host.kinds]
        if candidates:
            weights = [xxh3_64_intdigest(f"{name}\0{host.node}".encode()) for host in candidates]
            placement[name] = candidates[weights.index(max(weights))]
    return placement


def claimable(designated: Collection[str], in_use: Collection[str], others: Sequence[HostRecord]) -> tuple[str, ...]:
    """Return the partitions that a host's record should list: those it needs that no other host owns."""
    return tuple(sorted({*designated, *in_use}.difference(*(host.owns for host in others))))
