"""Demo settings."""

import hashlib
import os
import sysconfig
import tempfile
from pathlib import Path
from typing import TextIO

import attrs


def standard_library() -> Path:
    """Return the source directory of Python's standard library."""
    return Path(sysconfig.get_path("stdlib"))


@attrs.frozen
class Settings:
    """Settings for `run`. The options of `tenure demo` have the defaults."""

    path: Path
    """The input directory."""
    checkpoint: Path | None
    """The checkpoint file. None selects a file in the user's cache, specific to the input directory."""
    workers: int
    fault_rate: float
    """Fraction of attempts that crash a worker, from 0 to 1."""
    seed: int
    """Random seed for the injected crashes."""
    within: float
    """Graceful shutdown timeout in seconds."""
    limit: int | None
    """Maximum number of files to count."""
    every: float
    """Checkpoint interval in seconds."""
    pace: float
    """Seconds to spread the work over, to make it watchable. 0 runs at full speed."""
    fresh: bool
    """Whether to start over instead of resuming from the checkpoint."""
    terminal: TextIO | None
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
