"""The disk of a simulated host, with the durability model of `PowerCut`."""

import threading
from pathlib import Path
from random import Random
from typing import Final, final

from actors.testing._files._crash_point import CrashPoint
from actors.testing._files._disk import Disk
from actors.testing._files._memory_files import Change, MemoryFiles
from lifecycle._util._environment import simulated_environment

from ._process import Process

BLOCK: Final = 512


@final
class HostDisk:
    """A file system that tracks what is durable. Initially it holds only the directory `/data`."""

    def __init__(self, files: MemoryFiles | None = None) -> None:
        self.files = files or MemoryFiles((), (Path("/data"),))
        self._durable = Disk(*self.files.nodes(), BLOCK)
        self._lock, self._depth, self._has_changed = threading.RLock(), 0, False
        self.files.on_change, self.files.lock = self._on_change, self

    def _on_change(self, change: Change, call: str) -> None:
        self._durable.apply(change, call)
        self._has_changed = True

    def __enter__(self) -> None:
        self._lock.acquire()
        self._depth += 1

    def __exit__(self, *_: object) -> None:
        """End an operation of the file system. A fault may strike once it is complete and the lock is free."""
        self._depth -= 1
        is_write = self._has_changed and not self._depth
        self._has_changed &= not is_write
        self._lock.release()
        if is_write and isinstance(process := simulated_environment(), Process):
            process.after_disk_write()

    def after_power_loss(self, random: Random) -> tuple[HostDisk, tuple[str, ...]]:
        """Return a disk in one of the states that a power loss could leave, and descriptions of the lost changes."""
        image = random.choice(list(CrashPoint(self._durable).sample(6, random)))
        return HostDisk(MemoryFiles(image.files, image.directories)), image.lost
