"""Choose a RAM-backed temporary directory for tests that do not check durability."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

TMPFS: Final = Path("/dev/shm")
"""A tmpfs mount on Linux."""

MIN_FREE_BYTES: Final = 2 << 30
"""Each etcd server preallocates 128 MiB."""


def quick_place() -> Path:
    """Return the tmpfs mount if it has enough free space, or else the default temporary directory."""
    try:
        has_space = os.access(TMPFS, os.W_OK) and shutil.disk_usage(TMPFS).free >= MIN_FREE_BYTES
    except OSError:
        has_space = False
    return TMPFS if has_space else Path(tempfile.gettempdir())
