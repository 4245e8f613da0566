"""Detect the memory limit of the process and the number of CPUs available to it.

Both depend on the process's cgroup directories. `/proc/self/cgroup` gives its group in each hierarchy.
`/proc/self/mountinfo` gives each hierarchy's mount point and mounted root. Both paths are relative to the process's
cgroup namespace, so they can be joined.
"""

import re
from collections.abc import Iterator
from functools import lru_cache

import attrs

from lifecycle._errors import MEMORY_VARIABLE, MemoryVariableInvalid, memory_undetected
from lifecycle._util._parse import parse_size, unquoted

from ._machine import LocalMachine
from ._memory import MemoryLimit, MemorySource

UNKNOWN_PARALLELISM = 4
"""The fallback when the CPU count is unavailable."""

# cgroup v1 reports "unlimited" as the largest multiple of the page size, which is at most 64 KiB.
_UNLIMITED_V1 = 0x7FFF_FFFF_FFFF_0000

_MAX_DIGITS = 19
"""Digits in the largest signed 64-bit integer."""

MEMBERSHIP = "/proc/self/cgroup"
MOUNTS = "/proc/self/mountinfo"

_ESCAPE = re.compile(r"\\([0-7]{3})")


def detect_memory_limit(*, machine: LocalMachine | None = None) -> MemoryLimit:
    """Return the memory limit of the process and its source.

    Uses `TENURE_PROCESS_MEMORY_LIMIT_BYTES` if set. Otherwise takes the minimum of physical memory and the limits of
    the process's cgroups and their ancestors. Missing files are ignored, as is `memory.high`, which only throttles.

    Raises `MemoryVariableInvalid` for an invalid variable, and `OperationalError` if a file is unreadable or malformed
    or no limit is found.
    """
    machine = LocalMachine() if machine is None else machine
    if configured := unquoted(machine.variable(MEMORY_VARIABLE) or ""):
        return MemoryLimit(_bytes_of_variable(configured), "environment")
    found = list(_cgroup_limits(machine))
    physical = machine.physical_memory()
    if physical is not None:
        found.append((physical, "physical"))
    if not found:
        raise memory_undetected(None, "does not report its physical memory")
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


def _cgroup_limits(machine: LocalMachine) -> Iterator[tuple[int, MemorySource]]:
    try:
        places = cgroup_directories(machine, "memory")
    except OSError as exc:
        raise memory_undetected(str(exc.filename or MEMBERSHIP), "exists but cannot be read") from exc
    for directory in places.v2:
        limit = _limit(machine, f"{directory}/memory.max", unlimited="max")
        if limit is not None:
            yield limit, "cgroup_v2"
    for directory in places.v1:
        limit = _limit(machine, f"{directory}/memory.limit_in_bytes", unlimited="-1")
        if limit is not None and limit < _UNLIMITED_V1:
            yield limit, "cgroup_v1"


def _limit(machine: LocalMachine, path: str, unlimited: str) -> int | None:
    try:
        text = machine.read_file(path)
    except OSError as exc:
        raise memory_undetected(path, "exists but cannot be read") from exc
    if text is None or text.strip() == unlimited:
        return None
    if not _is_number(text.strip()) or int(text) < 1:
        raise memory_undetected(path, "does not contain a positive integer")
    return int(text)


def _is_number(text: str) -> bool:
    return len(text) <= _MAX_DIGITS and text.isascii() and text.isdecimal()


def available_parallelism(*, machine: LocalMachine | None = None) -> int:
    """Return the number of CPUs available to the process, at least 1.

    This is the minimum of its CPU affinity and the quotas of its cgroups and their ancestors, rounded down. Unreadable
    quotas are ignored, because extra threads cost only performance.
    """
    machine = LocalMachine() if machine is None else machine
    usable = machine.usable_cpus() or UNKNOWN_PARALLELISM
    return max(1, min([usable, *_quotas(machine)]))


def _quotas(machine: LocalMachine) -> Iterator[int]:
    try:
        places = cgroup_directories(machine, "cpu")
    except OSError:
        return
    for directory in places.v2:
        quota, _, period = _text(machine, f"{directory}/cpu.max").partition(" ")
        yield from _quota_cpus(quota, period)
    for directory in places.v1:
        quota = _text(machine, f"{directory}/cpu.cfs_quota_us")
        period = _text(machine, f"{directory}/cpu.cfs_period_us")
        yield from _quota_cpus(quota, period)


def _text(machine: LocalMachine, path: str) -> str:
    try:
        return (machine.read_file(path) or "").strip()
    except OSError:
        return ""


def _quota_cpus(quota: str, period: str) -> Iterator[int]:
    """Yield the quota in whole CPUs, or nothing if it is unlimited (`max`, -1) or malformed."""
    if quota.isdecimal() and period.isdecimal() and int(period) > 0:
        yield int(quota) // int(period)


@attrs.frozen
class CgroupDirectories:
    """The directories whose limits apply to this process for one controller, innermost first."""

    v2: tuple[str, ...] = ()
    v1: tuple[str, ...] = ()


@attrs.frozen
class _Mount:
    kind: str
    """The type of the file system: `cgroup2`, `cgroup`, or any other."""
    root: str
    """The cgroup visible at the mount point."""
    point: str
    options: frozenset[str]


def cgroup_directories(machine: LocalMachine, controller: str) -> CgroupDirectories:
    """Return the visible directories of this process's cgroup and its ancestors for `controller`.

    The result is empty without cgroups. Malformed lines are skipped. Raises `OSError` if a `/proc` file exists but
    cannot be read.
    """
    membership = machine.read_file(MEMBERSHIP)
    mountinfo = machine.read_file(MOUNTS) if membership is not None else None
    if membership is None or mountinfo is None:
        return CgroupDirectories()
    mounts = _mounts(mountinfo)
    v2: dict[str, None] = {}
    v1: dict[str, None] = {}
    for line in membership.splitlines():
        hierarchy, found, rest = line.partition(":")
        controllers, found_too, path = rest.partition(":")
        if not (found and found_too):
            continue
        if hierarchy == "0" and not controllers:
            v2.update(dict.fromkeys(_directories([mount for mount in mounts if mount.kind == "cgroup2"], path)))
        elif controller in controllers.split(","):
            seen = [mount for mount in mounts if mount.kind == "cgroup" and controller in mount.options]
            v1.update(dict.fromkeys(_directories(seen, path)))
    return CgroupDirectories(tuple(v2), tuple(v1))


@lru_cache(maxsize=1)  # Each runtime asks twice, and a test suite opens one for each test.
def _mounts(mountinfo: str) -> tuple[_Mount, ...]:
    by_point: dict[str, _Mount] = {}
    for line in mountinfo.splitlines():
        mount = _mount(line)
        if mount is not None:
            by_point.pop(mount.point, None)
            by_point[mount.point] = mount  # a later mount hides an earlier one at the same point
    return tuple(by_point.values())


def _mount(line: str) -> _Mount | None:
    # 36 35 98:0 /root /point rw,noatime shared:1 ... - cgroup2 source rw,options
    left, separator, right = line.partition(" - ")
    before, after = left.split(" "), right.split(" ")
    if not separator or len(before) < 6 or len(after) < 3:
        return None
    return _Mount(after[0], _unescape(before[3]), _unescape(before[4]), frozenset(after[2].split(",")))


def _unescape(field: str) -> str:
    """Decode the octal escapes that mountinfo uses for whitespace and backslashes."""
    return _ESCAPE.sub(lambda match: chr(int(match[1], 8)), field)


def _directories(mounts: list[_Mount], path: str) -> Iterator[str]:
    """Yield the directories of cgroup `path` and its ancestors under each mount that exposes them."""
    shown = [(mount, below) for mount in mounts if (below := _relative_parts(mount.root, path)) is not None]
    # If no mount matches, use the mount points themselves: they are almost always the container's own cgroup.
    for mount, below in shown or [(mount, ()) for mount in mounts]:
        point = mount.point.rstrip("/")
        for depth in range(len(below), -1, -1):
            yield "/".join((point, *below[:depth]))


def _relative_parts(root: str, path: str) -> tuple[str, ...] | None:
    """Return the segments of `path` relative to `root`, or None if `root` is not an ancestor.

    Either may start with `..` for groups outside the process's cgroup namespace.
    """
    above, names = _names(root), _names(path)
    if names[: len(above)] == above:
        below = names[len(above) :]
        # A remaining `..` means that the path is outside the mounted root.
        return None if ".." in below else below
    if all(name == ".." for name in above) and names.count("..") < len(above):
        return ()  # mounted above the namespace, so the intermediate names are hidden
    return None


def _names(path: str) -> tuple[str, ...]:
    return tuple(name for name in path.split("/") if name)
