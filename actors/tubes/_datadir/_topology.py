"""Sharding of tubes into slots. The slot is a pure function of the tube name, so no per-tube state is needed."""

import hashlib
from typing import Final, final

import attrs
from xxhash import xxh3_64_intdigest

from actors.tubes._errors import TopologyRefused, TubesError
from lifecycle._util._environment import id_random

TOPOLOGY_FORMAT: Final = 1
"""The format version of `topology.json` and of the fingerprint."""

HASH: Final = "xxh3_64"
SEED: Final = 0
PARTITIONS: Final = 4096
MAX_PARTITIONS: Final = 65536

# Test vectors: a library that hashed differently would assign stored tubes to the wrong slots. The input lengths cover
# different branches of XXH3.
_TEST_VECTORS: Final = (
    (b"default", 0x6C5B964D9473AC1A),
    (b"a", 0xE6C632B61E964E1F),
    (b"tube-1", 0xA825D57215919EF7),
    (b"x" * 32, 0x4E0C9E78CF63407F),
    (b"x" * 200, 0x50EF124FB1E4DE53),
)


def _count(topology: Topology) -> int:
    return len(topology.map)


def _fingerprint(topology: Topology) -> bytes:
    """Validate the topology and return the SHA-256 of its canonical form."""
    check_hash()
    _check_map(topology)
    text = (
        f"tenure tubes {TOPOLOGY_FORMAT}\nhash {HASH}\nseed {SEED}\ncluster {topology.cluster}\n"
        f"slots {topology.slots}\npartitions {topology.partitions}\nmap {','.join(map(str, topology.map))}\n"
    )
    return hashlib.sha256(text.encode("ascii")).digest()


@final
@attrs.frozen(repr=False)
class Topology:
    """The mapping of tubes to slots, fixed for the life of a data directory. Create one with `new_topology`.

    A tube name hashes to one of a fixed number of partitions, and `map` assigns each partition to a slot. Slot numbers
    are independent of the processes that serve them.
    """

    cluster: str
    """A random ID of 32 hexadecimal digits, which distinguishes servers with the same map."""
    slots: int
    map: tuple[int, ...]
    """The slot of each partition."""
    partitions: int = attrs.field(init=False, default=attrs.Factory(_count, takes_self=True))
    fingerprint: bytes = attrs.field(init=False, default=attrs.Factory(_fingerprint, takes_self=True))
    """A 32-byte digest of all other fields."""

    def __repr__(self) -> str:
        return f"<Topology {self.fingerprint.hex()[:16]}, {self.slots} slots, {self.partitions} partitions>"

    def partition_of(self, name: bytes) -> int:
        """Return the partition for the exact bytes of a tube name."""
        return hash_of(name) % self.partitions

    def slot_of(self, name: bytes) -> int:
        """Return the slot of a tube, from 0 to `slots` - 1."""
        return self.map[xxh3_64_intdigest(name) % self.partitions]


def new_topology(slots: int = 1) -> Topology:
    """Create a topology with a new cluster ID, and its partitions spread evenly. Raises `TopologyRefused`."""
    _check_slot_count(slots, PARTITIONS)
    return Topology(id_random().randbytes(16).hex(), slots, tuple(number % slots for number in range(PARTITIONS)))


def hash_of(name: bytes) -> int:
    """Return the unsigned 64-bit hash of a tube name."""
    return xxh3_64_intdigest(name)


def check_hash() -> None:
    """Raise `TubesError` if the hash function fails its test vectors."""
    for name, expected in _TEST_VECTORS:
        found = xxh3_64_intdigest(name)
        if found != expected:
            raise TubesError(
                f"The hash of {name!r} is {found:016x} (expected {expected:016x}). The installed xxhash package is "
                "incompatible; install another version."
            )


def _check_slot_count(slots: int, partitions: int) -> None:
    if not 1 <= slots <= partitions:
        raise TopologyRefused(f"slots must be from 1 to the partition count, {partitions} (got {slots})")


def _check_map(topology: Topology) -> None:
    """Raise `TopologyRefused` unless each partition has a valid slot, and each slot has a partition."""
    partitions, slots = topology.partitions, topology.slots
    if not 1 <= partitions <= MAX_PARTITIONS:
        raise TopologyRefused(f"map must have 1 to {MAX_PARTITIONS} entries (got {partitions})")
    _check_slot_count(slots, partitions)
    for partition, slot in enumerate(topology.map):
        if not 0 <= slot < slots:
            raise TopologyRefused(f"map assigns partition {partition} to slot {slot} (expected 0 to {slots - 1})")
    if idle := set(range(slots)).difference(topology.map):
        raise TopologyRefused(f"map assigns no partition to slot {min(idle)}")
