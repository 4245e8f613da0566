"""Detect the memory limit of the process."""

from __future__ import annotations

from typing import TYPE_CHECKING

from lifecycle._errors import MEMORY_VARIABLE, MemoryUndetected, MemoryVariableInvalid
from lifecycle._util._parse import parse_size

from ._cgroup import MEMBERSHIP, cgroup_directories
from ._machine import LocalMachine
from ._memory import MemoryLimit

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ._machine import MachineView
    from ._memory import MemorySource

# cgroup v1 reports "unlimited" as the largest multiple of the page size, which is at most 64 KiB.
_UNLIMITED_V1 = 0x7FFF_FFFF_FFFF_0000

_MAX_DIGITS = 19
"""Digits in the largest signed 64-bit integer."""


def detect_memory_limit(*, machine: MachineView | None = None) -> MemoryLimit:
    """Return the memory limit of the process and its source.

    Uses `TENURE_PROCESS_MEMORY_LIMIT_BYTES` if set. Otherwise takes the minimum of physical memory and the limits of
    the process's cgroups and their ancestors. Missing files are ignored, as is `memory.high`, which only throttles.

    Raises `MemoryVariableInvalid` for an invalid variable, and `MemoryUndetected` if a file is unreadable or malformed
    or no limit is found.
    """
    machine = LocalMachine() if machine is None else machine
    configured = machine.variable(MEMORY_VARIABLE)
    if configured and configured.strip():
        return MemoryLimit(_bytes_of_variable(configured), "environment")
    found = list(_cgroup_limits(machine))
    physical = machine.physical_memory()
    if physical is not None:
        found.append((physical, "physical"))
    if not found:
        raise MemoryUndetected(None, "does not report its physical memory")
    size, source = min(found, key=lambda limit: limit[0])  # on a tie, report the cgroup
    return MemoryLimit(size, source)


def _bytes_of_variable(text: str) -> int:
    try:
        size = parse_size(text)
    except ValueError as error:
        raise MemoryVariableInvalid(MEMORY_VARIABLE, str(error)) from None
    if size < 1:
        raise MemoryVariableInvalid(MEMORY_VARIABLE)
    return size


def _cgroup_limits(machine: MachineView) -> Iterator[tuple[int, MemorySource]]:
    try:
        places = cgroup_directories(machine, "memory")
    except OSError as exc:
        raise MemoryUndetected(str(exc.filename or MEMBERSHIP), "exists but cannot be read") from exc
    for directory in places.v2:
        limit = _limit(machine, f"{directory}/memory.max", unlimited="max")
        if limit is not None:
            yield limit, "cgroup_v2"
    for directory in places.v1:
        limit = _limit(machine, f"{directory}/memory.limit_in_bytes", unlimited="-1")
        if limit is not None and limit < _UNLIMITED_V1:
            yield limit, "cgroup_v1"


def _limit(machine: MachineView, path: str, unlimited: str) -> int | None:
    try:
        text = machine.read_file(path)
    except OSError as exc:
        raise MemoryUndetected(path, "exists but cannot be read") from exc
    if text is None or text.strip() == unlimited:
        return None
    if not _is_number(text.strip()) or int(text) < 1:
        raise MemoryUndetected(path, "does not contain a positive integer")
    return int(text)


def _is_number(text: str) -> bool:
    return len(text) <= _MAX_DIGITS and text.isascii() and text.isdecimal()
