"""The mapping of tube names to slots is deterministic and stateless."""

import os
import subprocess
import sys
import tracemalloc

import pytest
from hypothesis import given, strategies as st

from actors.tubes._datadir import _topology
from actors.tubes._datadir._topology import Topology, check_hash, new_topology
from actors.tubes._errors import TopologyRefused, TubesError
from tests._scale import scaled
from tools.conformance import ROOT

from ._vectors import VECTORS, names

PROGRAM = """
import sys
from actors.tubes._datadir._topology import new_topology
from tests.actors.tubes.datadir._vectors import VECTORS, names
topology = new_topology(4)
assert all(topology.partition_of(name) == partition for name, _, partition in VECTORS)
sys.stdout.write("".join(str(topology.slot_of(name)) for name in names(int(sys.argv[1]))))
"""


@pytest.mark.row("tubes:C1")
@pytest.mark.row("tubes:A1")
@pytest.mark.parametrize(("name", "digest", "partition"), VECTORS)
def test_a_name_is_in_the_partition_that_its_hash_gives(name: bytes, digest: int, partition: int) -> None:
    assert digest % 4096 == partition
    for slots in (1, 3, 4, 4096):
        topology = new_topology(slots)
        assert topology.partition_of(name) == partition
        assert topology.slot_of(name) == topology.map[partition] == partition % slots


@pytest.mark.row("tubes:C1")
def test_slot_follows_the_partition_map() -> None:
    places = [0] * 4096
    places[686] = 2
    places[0] = 1
    topology = Topology("0" * 32, 3, tuple(places))
    assert [topology.slot_of(name) for name in (b"emails", b"Emails", b"default")] == [2, 0, 0]


@pytest.mark.row("tubes:G")
@pytest.mark.row("tubes:C2")
@pytest.mark.row("tubes:A1")
def test_processes_of_any_locale_agree_on_every_name() -> None:
    found: set[str] = set()
    count = scaled(5000, 100_000)
    for seed, locale, options in (("0", "C", []), ("1", "C.UTF-8", ["-O"]), ("random", "tr_TR.UTF-8", [])):
        run = subprocess.run(
            [sys.executable, *options, "-c", PROGRAM, str(count)],
            env={**os.environ, "PYTHONHASHSEED": seed, "LC_ALL": locale},
            cwd=ROOT,
            capture_output=True,
            text=True,
            timeout=60,
            check=True,
        )
        found.add(run.stdout)
    topology = new_topology(4)
    assert found == {"".join(str(topology.slot_of(name)) for name in names(count))}
    assert set(found.pop()) == set("0123")


@pytest.mark.row("tubes:G")
@pytest.mark.row("tubes:N1")
def test_slot_lookup_retains_no_memory() -> None:
    topology = new_topology(4)
    # The limit is per name. A large count keeps it above the interpreter's own allocations during the loop.
    several = names(200_000)
    tracemalloc.start()
    try:
        before = tracemalloc.get_traced_memory()[0]
        for name in several:
            topology.slot_of(name)
        assert tracemalloc.get_traced_memory()[0] - before < len(several) / 2
    finally:
        tracemalloc.stop()


@pytest.mark.row("tubes:H17")
@pytest.mark.parametrize("slots", [2, 3, 4])
@pytest.mark.parametrize("form", [b"tube-%d", b"%d", b"app.user.%06d"])
def test_many_tubes_are_spread_evenly(slots: int, form: bytes) -> None:
    topology = new_topology(slots)
    tubes = [0] * slots
    for number in range(1000):
        tubes[topology.slot_of(form % number)] += 1
    assert max(tubes) < 1.1 * 1000 / slots


def test_every_slot_has_as_many_partitions_as_any_other() -> None:
    for slots in (1, 2, 3, 7, 100, 4096):
        places = new_topology(slots).map
        sizes = {places.count(slot) for slot in range(slots)}
        assert max(sizes) - min(sizes) <= 1


@pytest.mark.row("tubes:C5")
def test_topologies_are_equal_when_their_fingerprints_are() -> None:
    one = new_topology(4)
    places = list(one.map)
    places[17], places[18] = places[18], places[17]
    others = [
        new_topology(4),  # of another cluster
        Topology(one.cluster, 4, tuple(places)),
        Topology(one.cluster, 4, one.map[:4000]),
        Topology(one.cluster, 3, new_topology(3).map),
    ]
    assert Topology(one.cluster, 4, one.map) == one
    assert Topology(one.cluster, 4, one.map).fingerprint == one.fingerprint
    assert len({one.fingerprint, *(other.fingerprint for other in others)}) == 5
    assert all(other != one for other in others)


@pytest.mark.parametrize("slots", [0, 4097])
def test_invalid_slot_count_is_refused(slots: int) -> None:
    with pytest.raises(TopologyRefused) as caught:
        new_topology(slots)
    assert caught.value.problem == f"slots must be from 1 to the partition count, 4096 (got {slots})"


@given(st.binary(min_size=1, max_size=200), st.integers(1, 9))
def test_any_bytes_have_one_slot(name: bytes, slots: int) -> None:
    topology = Topology("0" * 32, slots, tuple(number % slots for number in range(64)))
    assert topology.slot_of(name) == topology.partition_of(name) % slots < slots


@pytest.mark.row("tubes:T1")
def test_incompatible_hash_function_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    import xxhash

    check_hash()
    monkeypatch.setattr(_topology, "xxh3_64_intdigest", xxhash.xxh64_intdigest)
    with pytest.raises(TubesError, match="xxhash package is incompatible") as caught:
        new_topology()
    assert str(caught.value).startswith("The hash of b'default' is cb14bd8a5c561c96 (expected 6c5b964d9473ac1a)")
