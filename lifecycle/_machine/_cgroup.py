"""Locate the cgroup directories of this process.

`/proc/self/cgroup` gives the process's group in each hierarchy. `/proc/self/mountinfo` gives each hierarchy's mount
point and mounted root. Both are relative to the process's cgroup namespace, so they can be joined.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ._machine import MachineView

MEMBERSHIP = "/proc/self/cgroup"
MOUNTS = "/proc/self/mountinfo"

_ESCAPE = re.compile(r"\\([0-7]{3})")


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


def cgroup_directories(machine: MachineView, controller: str) -> CgroupDirectories:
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


def _mounts(mountinfo: str) -> list[_Mount]:
    by_point: dict[str, _Mount] = {}
    for line in mountinfo.splitlines():
        mount = _mount(line)
        if mount is not None:
            by_point.pop(mount.point, None)
            by_point[mount.point] = mount  # a later mount hides an earlier one at the same point
    return list(by_point.values())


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
