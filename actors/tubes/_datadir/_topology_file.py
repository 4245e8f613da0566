"""Encoding and strict validation of `topology.json`."""

import json
import re
from typing import Any, Final, cast
lazy from pathlib import Path

from actors.tubes._errors import TopologyRefused, TubesError, format_too_new, topology_differs
from lifecycle._util._text import printable
from lifecycle._util._validation import is_integer

from ._topology import HASH, SEED, TOPOLOGY_FORMAT, Topology

MAX_TOPOLOGY_SIZE: Final = 2**20
"""Maximum file size in bytes, which is enough for the largest map."""

_KEYS: Final = ("format", "hash", "seed", "cluster", "slots", "partitions", "map", "fingerprint")


def encode_topology(topology: Topology) -> bytes:
    """Serialize a topology as readable JSON."""
    values = (
        TOPOLOGY_FORMAT,
        HASH,
        SEED,
        topology.cluster,
        topology.slots,
        topology.partitions,
        topology.map,
        topology.fingerprint.hex(),
    )
    lines = (f'  "{key}": {json.dumps(value)}' for key, value in zip(_KEYS, values, strict=True))
    return ("{\n" + ",\n".join(lines) + "\n}\n").encode("ascii")


def decode_topology(file: Path, data: bytes) -> Topology:
    """Parse and validate `data`. `file` is used only in errors.

    Raises `TubesError` for a corrupt file, a newer format, or an unsupported hash function or seed.
    """
    try:
        return _decode(file, data)
    except TopologyRefused as error:
        raise TubesError(
            f"{str(file)!r} is corrupt: {error.problem}. Restore it from a backup. Nothing was changed."
        ) from None


def _decode(file: Path, data: bytes) -> Topology:
    found = _parse(data)
    number = found.get("format")
    if isinstance(number, int) and number > TOPOLOGY_FORMAT:
        raise format_too_new(file, number, TOPOLOGY_FORMAT)
    for key in found:
        if key not in _KEYS:
            raise TopologyRefused(f"unknown key {key!r}")
    for key in _KEYS:
        if key not in found:
            raise TopologyRefused(f"missing key {key!r}")
    for key in ("format", "seed", "slots", "partitions"):
        if not is_integer(found[key]):
            raise TopologyRefused(f"{key!r} must be an integer (got {_shown(found[key])})")
    if number != TOPOLOGY_FORMAT:
        raise TopologyRefused(f"unknown format version {number}")
    for key, known in (("hash", HASH), ("seed", SEED)):
        if found[key] != known:
            raise topology_differs(file, key, found[key], known)
    cluster, slots, places = found["cluster"], found["slots"], found["map"]
    if not isinstance(cluster, str) or not re.fullmatch("[0-9a-f]{32}", cluster):
        raise TopologyRefused(f"'cluster' must be 32 hexadecimal digits (got {_shown(cluster)})")
    topology = Topology(cluster, slots, _map(places, found["partitions"]))
    fingerprint = topology.fingerprint.hex()
    if found["fingerprint"] != fingerprint:
        raise TopologyRefused(
            f"stored fingerprint {_shown(found['fingerprint'])} does not match the computed {fingerprint}"
        )
    return topology


def _map(found: object, partitions: int) -> tuple[int, ...]:
    if not isinstance(found, list):
        raise TopologyRefused(f"'map' must be a list (got {_shown(found)})")
    slots = cast("list[int]", found)
    for partition, slot in enumerate(slots):
        if not is_integer(slot):
            raise TopologyRefused(f"map entry {partition} must be an integer (got {_shown(slot)})")
    if len(slots) != partitions:
        raise TopologyRefused(f"map has {len(slots)} entries for {partitions} partitions")
    return tuple(slots)


def _parse(data: bytes) -> dict[str, Any]:
    """Parse exactly one JSON object, rejecting duplicate keys."""
    if not data.strip():
        raise TopologyRefused("it is empty")
    if len(data) > MAX_TOPOLOGY_SIZE:
        raise TopologyRefused(f"file size of {len(data)} bytes exceeds the maximum of {MAX_TOPOLOGY_SIZE}")
    try:
        found = json.loads(data.decode("ascii"), object_pairs_hook=_unique)
    except UnicodeDecodeError as error:
        raise TopologyRefused(f"non-ASCII byte {data[error.start]:#04x} at offset {error.start}") from None
    except json.JSONDecodeError as error:
        raise TopologyRefused(f"invalid JSON: {error.msg} at offset {error.pos}") from None
    except RecursionError, ValueError:  # excessive nesting, or an integer with thousands of digits
        raise TopologyRefused("JSON is nested too deeply or contains an oversized number") from None
    if not isinstance(found, dict):
        raise TopologyRefused(f"expected a JSON object (got {_shown(found)})")
    return cast("dict[str, Any]", found)


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, value in pairs:
        if key in found:
            raise TopologyRefused(f"duplicate key {_shown(key)}")
        found[key] = value
    return found


def _shown(value: object) -> str:
    return printable(repr(value), 80)
