"""Encoding and strict validation of `topology.json`."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NoReturn, cast

from actors.tubes._errors import TopologyDamaged, TopologyDiffers, TopologyRefused, TopologyTooNew

from ._topology import HASH, SEED, TOPOLOGY_FORMAT, Topology

if TYPE_CHECKING:
    from pathlib import Path

LARGEST: Final = 2**20
"""Maximum file size in bytes, which is enough for the largest map."""

_SPACE: Final = b" \t\r\n"
_KEYS: Final = ("format", "hash", "seed", "cluster", "slots", "partitions", "map", "fingerprint")


class _Mistake(Exception):
    """Invalid file content. The message becomes `TopologyDamaged.problem`."""


def encode_topology(topology: Topology) -> bytes:
    """Serialize a topology as readable JSON."""
    values = (
        TOPOLOGY_FORMAT, HASH, SEED, topology.cluster, topology.slots, topology.partitions, topology.map,
        topology.fingerprint.hex(),
    )  # fmt: skip
    lines = (f'  "{key}": {json.dumps(value)}' for key, value in zip(_KEYS, values, strict=True))
    return ("{\n" + ",\n".join(lines) + "\n}\n").encode("ascii")


def decode_topology(file: Path, data: bytes) -> Topology:
    """Parse and validate `data`. `file` is used only in errors.

    Raises `TopologyDamaged`, `TopologyTooNew`, or `TopologyDiffers` for an unsupported hash function or seed.
    """
    try:
        return _decode(file, data)
    except (_Mistake, TopologyRefused) as mistake:
        problem = mistake.problem if isinstance(mistake, TopologyRefused) else str(mistake)
        raise TopologyDamaged(file, problem) from None


def _decode(file: Path, data: bytes) -> Topology:
    found = _parse(data)
    number = found.get("format")
    if isinstance(number, int) and number > TOPOLOGY_FORMAT:
        raise TopologyTooNew(file, number, TOPOLOGY_FORMAT)
    for key in found:
        if key not in _KEYS:
            raise _Mistake(f"it has the unknown key {key!r}")
    for key in _KEYS:
        if key not in found:
            raise _Mistake(f"it has no {key!r}")
    for key in ("format", "seed", "slots", "partitions"):
        if not _is_whole(found[key]):
            raise _Mistake(f"its {key!r} is {_shown(found[key])} and must be a whole number")
    if number != TOPOLOGY_FORMAT:
        raise _Mistake(f"its format is {number}, which there has never been")
    for key, known in (("hash", HASH), ("seed", SEED)):
        if found[key] != known:
            raise TopologyDiffers(file, key, found[key], known)
    cluster, slots, places = found["cluster"], found["slots"], found["map"]
    if not isinstance(cluster, str) or not re.fullmatch("[0-9a-f]{32}", cluster):
        raise _Mistake(f"its 'cluster' is {_shown(cluster)} and must be 32 hexadecimal digits")
    topology = Topology(cluster, slots, _map(places, found["partitions"]))
    fingerprint = topology.fingerprint.hex()
    if found["fingerprint"] != fingerprint:
        raise _Mistake(f"its fingerprint is {_shown(found['fingerprint'])}, and that of its content is {fingerprint}")
    return topology


def _map(found: object, partitions: int) -> tuple[int, ...]:
    if not isinstance(found, list):
        raise _Mistake(f"its 'map' is {_shown(found)} and must be a list")
    slots = cast("list[int]", found)
    for partition, slot in enumerate(slots):
        if not _is_whole(slot):
            raise _Mistake(f"its map has {_shown(slot)} for partition {partition}, which is no whole number")
    if len(slots) != partitions:
        raise _Mistake(f"its map has {len(slots)} entries for {partitions} partitions")
    return tuple(slots)


def _parse(data: bytes) -> dict[str, Any]:
    """Parse exactly one JSON object, rejecting duplicate keys, NaN and infinity."""
    if not data.strip(_SPACE):
        raise _Mistake("it is empty")
    if len(data) > LARGEST:
        raise _Mistake(f"it has {len(data)} bytes, and no topology has more than {LARGEST}")
    try:
        text = data.rstrip(_SPACE).decode("ascii")
        start = len(data) - len(data.lstrip(_SPACE))
        found, end = json.JSONDecoder(object_pairs_hook=_unique, parse_constant=_no_number).raw_decode(text, start)
    except UnicodeDecodeError as error:
        raise _Mistake(f"it has the byte {data[error.start]:#04x} at offset {error.start}") from None
    except json.JSONDecodeError as error:
        raise _Mistake(f"it is no whole JSON: {error.msg} at offset {error.pos}") from None
    except (RecursionError, ValueError):  # excessive nesting, or an integer with thousands of digits
        raise _Mistake("it is no JSON that could be a topology") from None
    if end < len(text):
        raise _Mistake(f"it goes on after its end, with {_shown(text[end:])}")
    if not isinstance(found, dict):
        raise _Mistake(f"it is {_shown(found)} and must be an object")
    return cast("dict[str, Any]", found)


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, value in pairs:
        if key in found:
            raise _Mistake(f"it has the key {_shown(key)} twice")
        found[key] = value
    return found


def _no_number(name: str) -> NoReturn:
    raise _Mistake(f"it has {name}, which is no number")


def _is_whole(value: object) -> bool:
    return type(value) is int  # True is an int too


def _shown(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 80 else text[:77] + "..."
