"""Where tests keep files whose safety they do not test: in memory, so that nobody waits for a slow disk."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

MEMORY: Final = Path("/dev/shm")
"""A file system in memory, on Linux."""

ENOUGH: Final = 2 << 30
"""Bytes that must be free there. An etcd takes 128 MiB from its start."""


def quick_place() -> Path:
    """The directory for such files, shared by all programs: in memory if there is room, else that of temporary ones."""
    try:
        has_room = os.access(MEMORY, os.W_OK) and shutil.disk_usage(MEMORY).free >= ENOUGH
    except OSError:
        has_room = False
    return MEMORY if has_room else Path(tempfile.gettempdir())
