"""Format compatibility and validation of the topology, label and ID files."""

import json
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, strategies as st

from actors.tubes import TubesError
from actors.tubes._datadir._file_header import check_label, label_of
from actors.tubes._datadir._ids_file import IdsFile, create_ids, read_ids
from actors.tubes._datadir._topology import Topology
from actors.tubes._datadir._topology_file import MAX_TOPOLOGY_SIZE, decode_topology, encode_topology
from lifecycle import LocalFiles
from tools.conformance import ROOT

FORMATS = ROOT / "tests" / "formats" / "tubes-topology-1"
FILE = Path("/data/topology.json")
TOPOLOGY = Topology("0123456789abcdef" * 2, 3, (0, 1, 2, 0, 1, 2, 0, 1))
TEXT = encode_topology(TOPOLOGY)


def test_the_files_of_the_first_format_are_read_and_written(tmp_path: Path) -> None:
    assert (FORMATS / "topology.json").read_bytes() == TEXT
    assert decode_topology(FILE, TEXT) == TOPOLOGY
    label = (FORMATS / "label").read_bytes()
    assert label_of(TOPOLOGY, 2) == label
    check_label(FILE, label, TOPOLOGY, 2)
    assert read_ids(LocalFiles(), FORMATS / "ids", TOPOLOGY) == 1001
    create_ids(LocalFiles(), tmp_path / "ids", TOPOLOGY, 1001)
    assert (tmp_path / "ids").read_bytes() == (FORMATS / "ids").read_bytes()


def changed(**values: Any) -> bytes:
    """Return the file with modified fields and its original fingerprint."""
    return json.dumps({key: value for key, value in {**json.loads(TEXT), **values}.items() if value != "gone"}).encode()


MISTAKES: dict[str, tuple[bytes, str]] = {
    "empty": (b"", "it is empty"),
    "blank": (b" \n", "it is empty"),
    "cut": (TEXT[:-3], "invalid JSON: Expecting ',' delimiter at offset 251"),
    "long": (
        b" " * MAX_TOPOLOGY_SIZE + b"{}",
        f"file size of {MAX_TOPOLOGY_SIZE + 2} bytes exceeds the maximum of {MAX_TOPOLOGY_SIZE}",
    ),
    "trailing data": (TEXT[:-1] + b"{}", f"invalid JSON: Extra data at offset {len(TEXT) - 1}"),
    "a sign that is none": (TEXT.replace(b"xxh3", b"xxh\xb3"), "non-ASCII byte 0xb3 at offset 31"),
    "a list": (b"[1]", "expected a JSON object (got [1])"),
    "lists without an end": (b"[" * 100_000, "JSON is nested too deeply or contains an oversized number"),
    "a key twice": (TEXT.replace(b'"seed": 0', b'"seed": 0, "seed": 0'), "duplicate key 'seed'"),
    "an unknown key": (changed(owner=1), "unknown key 'owner'"),
    "no map": (changed(map="gone"), "missing key 'map'"),
    "NaN": (changed(slots=float("nan")), "'slots' must be an integer (got nan)"),
    "infinity": (changed(map=[0, float("inf")]), "map entry 1 must be an integer (got inf)"),
    "a fraction": (changed(slots=3.0), "'slots' must be an integer (got 3.0)"),
    "a truth": (changed(seed=False), "'seed' must be an integer (got False)"),
    "no format": (changed(format=0), "unknown format version 0"),
    "no cluster": (changed(cluster="main"), "'cluster' must be 32 hexadecimal digits (got 'main')"),
    "a map that is none": (changed(map="0123"), "'map' must be a list (got '0123')"),
    "a slot that is no number": (
        changed(map=[0, 1, "2", 0, 1, 2, 0, 1]),
        "map entry 2 must be an integer (got '2')",
    ),
    "a short map": (changed(map=[0, 1, 2]), "map has 3 entries for 8 partitions"),
    "no partitions": (changed(map=[], partitions=0), "map must have 1 to 65536 entries (got 0)"),
    "a negative slot": (changed(map=[0, 1, 2, -1, 1, 2, 0, 1]), "map assigns partition 3 to slot -1 (expected 0 to 2)"),
    "a slot too many": (
        changed(map=[0, 1, 2, 0, 1, 2, 0, 3]),
        "map assigns partition 7 to slot 3 (expected 0 to 2)",
    ),
    "no slots": (changed(slots=0), "slots must be from 1 to the partition count, 8 (got 0)"),
    "an idle slot": (changed(map=[0, 1] * 4), "map assigns no partition to slot 2"),
    "a changed map": (
        changed(map=[0, 1, 2, 0, 1, 2, 1, 0]),
        f"stored fingerprint '{TOPOLOGY.fingerprint.hex()}' does not match the computed "
        + Topology(TOPOLOGY.cluster, 3, (0, 1, 2, 0, 1, 2, 1, 0)).fingerprint.hex(),
    ),
}


@pytest.mark.row("tubes:T1")
@pytest.mark.parametrize("name", MISTAKES)
def test_invalid_file_error_names_the_problem_and_path(name: str) -> None:
    data, problem = MISTAKES[name]
    with pytest.raises(TubesError, match="is corrupt:") as caught:
        decode_topology(FILE, data)
    assert f"is corrupt: {problem}. Restore" in str(caught.value)
    assert str(caught.value).startswith(f"'/data/topology.json' is corrupt: {problem}")
    assert len({problem for _, problem in MISTAKES.values()}) >= len(MISTAKES) - 1  # empty and blank share a message


@pytest.mark.row("tubes:T1")
@pytest.mark.row("tubes:C5")
@pytest.mark.parametrize(("key", "found", "wanted"), [("hash", "xxh64", "xxh3_64"), ("seed", 1, 0)])
def test_hash_mismatch_reports_both_values(key: str, found: object, wanted: object) -> None:
    with pytest.raises(TubesError, match=r"\); nothing was changed") as caught:
        decode_topology(FILE, changed(**{key: found}))
    error = caught.value

    assert str(error).startswith(f"'/data/topology.json' has {key} {found} (expected {wanted})")


@pytest.mark.row("tubes:C5")
def test_newer_format_error_reports_both_versions() -> None:
    with pytest.raises(TubesError, match="but this version reads up to") as caught:
        decode_topology(FILE, changed(format=2, regions=["eu"]))
    assert "has format 2, but this version reads up to 1." in str(caught.value)


@pytest.mark.row("tubes:C6")
def test_every_topology_file_bit_flip_is_detected() -> None:
    for place in range(len(TEXT)):
        for bit in range(8):
            data = bytearray(TEXT)
            data[place] ^= 1 << bit
            with pytest.raises(TubesError):
                decode_topology(FILE, bytes(data))


@pytest.mark.row("tubes:C6")
def test_truncated_file_is_refused() -> None:
    for size in range(len(TEXT) - 1):  # the last byte is the end of the line
        with pytest.raises(TubesError, match="is corrupt:"):
            decode_topology(FILE, TEXT[:size])


@given(st.binary(max_size=300) | st.recursive(st.none() | st.integers() | st.text(), st.lists).map(str).map(str.encode))
def test_any_bytes_are_refused_as_damaged(data: bytes) -> None:
    with pytest.raises(TubesError, match="is corrupt:"):
        decode_topology(FILE, data)


@given(st.lists(st.integers(0, 5), min_size=1, max_size=50))
def test_topology_round_trip(places: list[int]) -> None:
    numbers = {slot: number for number, slot in enumerate(sorted(set(places)))}
    topology = Topology(TOPOLOGY.cluster, len(numbers), tuple(numbers[slot] for slot in places))
    assert decode_topology(FILE, encode_topology(topology)) == topology


def test_the_largest_topology_fits() -> None:
    topology = Topology(TOPOLOGY.cluster, 65536, tuple(range(65536)))
    assert decode_topology(FILE, encode_topology(topology)) == topology


def test_label_identifies_cluster_and_slot() -> None:
    other = Topology("f" * 32, 3, TOPOLOGY.map)
    edited = Topology(TOPOLOGY.cluster, 3, (0, 0, *TOPOLOGY.map[2:]))
    for topology, slot, what, found, wanted in (
        (other, 1, "cluster", TOPOLOGY.cluster, other.cluster),
        (edited, 1, "fingerprint", TOPOLOGY.fingerprint.hex(), edited.fingerprint.hex()),
        (TOPOLOGY, 2, "slot", 1, 2),
    ):
        with pytest.raises(TubesError, match=r"\); nothing was changed") as caught:
            check_label(FILE, label_of(TOPOLOGY, 1), topology, slot)
        assert f"has {what} {found} (expected {wanted})" in str(caught.value)
    for label in (b"", b"cluster", label_of(TOPOLOGY), label_of(TOPOLOGY, 1)[:-1]):
        with pytest.raises(TubesError, match="Restore it from a backup"):
            check_label(FILE, label, TOPOLOGY, 1)


@pytest.mark.parametrize("page", [0, 1])
def test_id_file_is_readable_with_one_intact_page(tmp_path: Path, page: int) -> None:
    files, path = LocalFiles(), tmp_path / "ids"
    create_ids(files, path, TOPOLOGY, 7)
    data = bytearray(path.read_bytes())
    data[page * 4096 + 9] ^= 1
    path.write_bytes(data)
    ids = IdsFile(files, path, TOPOLOGY)
    assert ids.end == 7
    data[(1 - page) * 4096 + 9] ^= 1
    path.write_bytes(data)
    with pytest.raises(TubesError, match="checksum"):
        read_ids(files, path, TOPOLOGY)
    ids.reserve(1007)
    ids.release()
    assert read_ids(files, path, TOPOLOGY) == 1007
