"""Labels that tie a metadata file to its cluster, topology and slot."""

import re
from typing import Final
lazy from pathlib import Path

from actors.tubes._errors import directory_damaged, topology_differs

lazy from ._topology import Topology

_LABEL: Final = re.compile(rb"cluster ([0-9a-f]{32})\ntopology ([0-9a-f]{64})\n(?:slot ([0-9]{1,5})\n)?")


def label_of(topology: Topology, slot: int | None = None) -> bytes:
    """Return the label for a server-wide file, or for a file of `slot`."""
    whose = f"cluster {topology.cluster}\ntopology {topology.fingerprint.hex()}\n"
    return (whose if slot is None else f"{whose}slot {slot}\n").encode("ascii")


def check_label(file: Path, label: bytes, topology: Topology, slot: int | None = None) -> None:
    """Raise `TubesError` if `label` belongs to another server or slot, or is malformed."""
    if label == label_of(topology, slot):
        return
    found = _LABEL.fullmatch(label)
    if found is None or (found[3] is None) != (slot is None):
        raise directory_damaged(file, "has a corrupt label")
    cluster, fingerprint = found[1].decode(), found[2].decode()
    if cluster != topology.cluster:
        raise topology_differs(file, "cluster", cluster, topology.cluster)
    if fingerprint != topology.fingerprint.hex():
        raise topology_differs(file, "fingerprint", fingerprint, topology.fingerprint.hex())
    raise topology_differs(file, "slot", int(found[3]), slot)
