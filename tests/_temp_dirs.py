"""Temporary directories: in RAM for tests that do not check durability, and shared between test processes."""

import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable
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


def filled_once(folder: Path, fill: Callable[[Path], object]) -> Path:
    """Return `folder`. Unless any process has already filled it, first create it empty and call `fill` with it."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    is_filled = folder.with_name(f"{folder.name}.filled")
    with folder.with_name(f"{folder.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (is_filled.exists() and folder.exists()):
            is_filled.unlink(missing_ok=True)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            fill(folder)
            is_filled.touch()
    return folder


def run_directory(tmp_path_factory) -> Path:
    """Return the temporary directory that the xdist workers of this run share."""
    own = tmp_path_factory.getbasetemp()
    return own.parent if "PYTEST_XDIST_WORKER" in os.environ else own
