"""The lease clock: the machine's uptime, which all processes share and wall-clock changes do not affect."""

import subprocess
import sys
import time
from contextlib import suppress
from functools import cache
from pathlib import Path


def uptime() -> float:
    """Return the seconds since boot, excluding time suspended."""
    return time.monotonic() - _namespace_offset()


@cache
def boot_id() -> str:
    """Return a string that changes with every boot, or "" if the platform has none. Blocks."""
    with suppress(OSError, subprocess.SubprocessError):
        if sys.platform == "darwin":
            command = ["/usr/sbin/sysctl", "-n", "kern.bootsessionuuid"]
            return subprocess.check_output(command, text=True, timeout=5).strip()
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    return ""


@cache
def _namespace_offset() -> float:
    """Return the seconds by which a Linux time namespace shifts this process's monotonic clock."""
    with suppress(OSError, ValueError):
        for line in Path("/proc/self/timens_offsets").read_text(encoding="ascii").splitlines():
            clock, seconds, nanoseconds = line.split()
            if clock == "monotonic":
                return int(seconds) + int(nanoseconds) / 1e9
    return 0.0
