"""Detect the number of CPUs available to the process."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._cgroup import cgroup_directories
from ._machine import LocalMachine

if TYPE_CHECKING:
    from collections.abc import Iterator

    from ._machine import MachineView

UNKNOWN_PARALLELISM = 4
"""The fallback when the CPU count is unavailable."""


def available_parallelism(*, machine: MachineView | None = None) -> int:
    """Return the number of CPUs available to the process, at least 1.

    This is the minimum of its CPU affinity and the quotas of its cgroups and their ancestors, rounded down. Unreadable
    quotas are ignored, because extra threads cost only performance.
    """
    machine = LocalMachine() if machine is None else machine
    usable = machine.usable_cpus() or UNKNOWN_PARALLELISM
    return max(1, min([usable, *_quotas(machine)]))


def _quotas(machine: MachineView) -> Iterator[int]:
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


def _text(machine: MachineView, path: str) -> str:
    try:
        return (machine.read_file(path) or "").strip()
    except OSError:
        return ""


def _quota_cpus(quota: str, period: str) -> Iterator[int]:
    """Yield the quota in whole CPUs, or nothing if it is unlimited (`max`, -1) or malformed."""
    if quota.isdecimal() and period.isdecimal() and int(period) > 0:
        yield int(quota) // int(period)
