"""The disk of a simulated host, with the durability model of `PowerCut`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from actors.testing._files._crash_point import CrashPoint
from actors.testing._files._disk import Disk
from actors.testing._files._memory_files import MemoryFiles

if TYPE_CHECKING:
    from random import Random

BLOCK: Final = 512


@final
class HostDisk:
    """A file system that tracks what is durable. Initially it holds only the directory `/data`."""

    def __init__(self, files: MemoryFiles | None = None) -> None:
        self.files = files or MemoryFiles({}, (Path("/data"),))
        self._durable = Disk(*self.files.nodes(), BLOCK)
        self.files.on_change = self._durable.apply

    def after_power_loss(self, random: Random) -> tuple[HostDisk, tuple[str, ...]]:
        """Return a disk in one of the states that a power loss could leave, and descriptions of the lost changes."""
        image = random.choice(list(CrashPoint(self._durable).sample(6, random)))
        files = {path: (content, mode) for path, content, mode in image.files}
        return HostDisk(MemoryFiles(files, image.directories)), image.lost
