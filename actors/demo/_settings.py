"""Demo settings."""

from __future__ import annotations

import hashlib
import os
import sysconfig
import tempfile
from pathlib import Path
from typing import TextIO

import attrs

from lifecycle._util._durations import to_seconds


def standard_library() -> Path:
    """Return the source directory of Python's standard library."""
    return Path(sysconfig.get_path("stdlib"))


@attrs.frozen
class Settings:
    """Settings for `run`."""

    path: Path = attrs.field(factory=standard_library)
    """The input directory."""
    checkpoint: Path | None = None
    """The checkpoint file. None selects a file in the user's cache, specific to the input directory."""
    workers: int = 4
    fault_rate: float = 0.02
    """Fraction of attempts that crash a worker, from 0 to 1."""
    seed: int = 1
    """Random seed for the injected crashes."""
    within: float = attrs.field(default=10.0, converter=to_seconds)
    """Graceful shutdown timeout in seconds."""
    limit: int | None = None
    """Maximum number of files to count."""
    every: float = attrs.field(default=1.0, converter=to_seconds)
    """Checkpoint interval in seconds."""
    pace: float = attrs.field(default=0.0, converter=to_seconds)
    """Seconds to spread the work over, to make it watchable. 0 runs at full speed."""
    fresh: bool = False
    """Whether to start over instead of resuming from the checkpoint."""
    terminal: TextIO | None = None
    """The stream for the progress bar and status messages, or None for no output."""

    def checkpoint_path(self) -> Path:
        """Return the absolute path of the checkpoint file."""
        if self.checkpoint is not None:
            return self.checkpoint.absolute()
        root = os.fsencode(self.path.resolve())
        return _cache() / "tenure" / f"demo-{hashlib.blake2s(root, digest_size=6).hexdigest()}.json"


def _cache() -> Path:
    named = os.environ.get("XDG_CACHE_HOME", "")
    if os.path.isabs(named):
        return Path(named)
    try:
        return Path.home() / ".cache"
    except RuntimeError:  # a user without a home
        return Path(tempfile.gettempdir())
