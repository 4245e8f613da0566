"""Which owner slot has a tube. A pure function of the name: nothing is kept for a tube that is used, or was."""

from __future__ import annotations

import hashlib
import secrets
from typing import TYPE_CHECKING, Final, final

import attrs
from xxhash import xxh3_64_intdigest

from actors.tubes._errors import HashBroken, TopologyRefused

if TYPE_CHECKING:
    from collections.abc import Sequence

TOPOLOGY_FORMAT: Final = 1
"""The format of what is stored and compared."""

HASH: Final = "xxh3_64"
SEED: Final = 0
PARTITIONS: Final = 4096
MOST_PARTITIONS: Final = 65536

# If the library gives other values for these, it is not the hash function that has placed what is stored. The lengths
# go through its different branches.
_KNOWN: Final = (
    (b"default", 0x6C5B964D9473AC1A),
    (b"a", 0xE6C632B61E964E1F),
    (b"tube-1", 0xA825D57215919EF7),
    (b"x" * 32, 0x4E0C9E78CF63407F),
    (b"x" * 200, 0x50EF124FB1E4DE53),
)


def _count(topology: Topology) -> int:
    return len(topology.map)


def _fingerprint(topology: Topology) -> bytes:
    """SHA-256 over all that it consists of, in one form."""
    check_hash()
    problem = _problem(topology)
    if problem is not None:
        raise TopologyRefused(problem)
    text = (
        f"tenure tubes {TOPOLOGY_FORMAT}\nhash {HASH}\nseed {SEED}\ncluster {topology.cluster}\n"
        f"slots {topology.slots}\npartitions {topology.partitions}\nmap {','.join(map(str, topology.map))}\n"
    )
    return hashlib.sha256(text.encode("ascii")).digest()


@final
@attrs.frozen(repr=False)
class Topology:
    """Where tubes are, for the whole life of a server's data.

    A name belongs to one of a fixed number of partitions, by its hash, and a partition to an owner slot, by the map. A
    slot is a number: processes that own it come and go. Make one by `new_topology`.
    """

    cluster: str
    """32 hexadecimal digits, chosen once at random: two servers with the same map are still two."""
    slots: int
    map: tuple[int, ...]
    """The slot of each partition."""
    partitions: int = attrs.field(init=False, default=attrs.Factory(_count, takes_self=True))
    fingerprint: bytes = attrs.field(init=False, default=attrs.Factory(_fingerprint, takes_self=True))
    """32 bytes, equal for two topologies if and only if they are equal in everything."""

    def __repr__(self) -> str:
        return f"<Topology {self.fingerprint.hex()[:16]}, {self.slots} slots, {self.partitions} partitions>"

    def partition_of(self, name: bytes) -> int:
        """The partition of a tube, by the exact bytes of its name."""
        return hash_of(name) % self.partitions

    def slot_of(self, name: bytes) -> int:
        """The owner slot of a tube, 0 to `slots` - 1."""
        return self.map[xxh3_64_intdigest(name) % self.partitions]


def new_topology(slots: int = 1, *, partitions: int = PARTITIONS, map: Sequence[int] | None = None) -> Topology:
    """A topology of a cluster that has not been before. Without a `map`, partition `p` is at slot `p % slots`: each
    slot has as many as any other, or one more. Raises `TopologyRefused`."""
    if map is None:
        if not 1 <= partitions <= MOST_PARTITIONS:
            raise TopologyRefused(f"it has {partitions} partitions, and must have 1 to {MOST_PARTITIONS}")
        if not 1 <= slots <= partitions:
            raise TopologyRefused(f"it has {slots} slots for {partitions} partitions, and must have 1 to {partitions}")
        map = [partition % slots for partition in range(partitions)]
    elif len(map) != partitions:
        raise TopologyRefused(f"its map has {len(map)} entries for {partitions} partitions")
    return Topology(secrets.token_hex(16), slots, tuple(map))


def hash_of(name: bytes) -> int:
    """The hash of a tube's name, 0 to 2**64 - 1."""
    return xxh3_64_intdigest(name)


def check_hash() -> None:
    """Compare the hash function with known values. Raises `HashBroken`."""
    for name, expected in _KNOWN:
        found = xxh3_64_intdigest(name)
        if found != expected:
            raise HashBroken(name, found, expected)


def difference(found: Topology, wanted: Topology) -> tuple[str, object, object] | None:
    """In what two topologies differ first, beside their clusters, and both values; None if in nothing."""
    for what in ("slots", "partitions"):
        values = getattr(found, what), getattr(wanted, what)
        if values[0] != values[1]:
            return what, *values
    for partition, (one, other) in enumerate(zip(found.map, wanted.map, strict=True)):
        if one != other:
            return f"for partition {partition} the slot", one, other
    return None


def _problem(topology: Topology) -> str | None:
    """Why it cannot be one."""
    partitions, slots = topology.partitions, topology.slots
    if not 1 <= partitions <= MOST_PARTITIONS:
        return f"its map has {partitions} entries, and must have 1 to {MOST_PARTITIONS}"
    if not 1 <= slots <= partitions:
        return f"it has {slots} slots for {partitions} partitions, and must have 1 to {partitions}"
    for partition, slot in enumerate(topology.map):
        if slot < 0:
            return f"its map has the negative slot {slot} for partition {partition}"
        if slot >= slots:
            return f"its map has slot {slot} for partition {partition}, and the slots are 0 to {slots - 1}"
    idle = set(range(slots)).difference(topology.map)
    return f"its map has no partition for slot {min(idle)}" if idle else None
