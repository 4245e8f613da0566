"""Pause state that survives owner restarts. As in beanstalkd, it does not survive a restart of the server."""

import hashlib
import time
from pathlib import Path
from typing import final

from lifecycle._util._logs import get_logger

_log = get_logger("tenure.tubes")


class Pauses:
    """The paused tubes of one slot."""

    def __init__(self) -> None:
        self.active: dict[bytes, tuple[int, float]] = {}
        """By tube name: the length of the pause in seconds, and its end on the owner's clock."""

    def add(self, name: bytes, seconds: int, resumes: float) -> None:
        """Record a pause that begins now."""
        self.active[name] = seconds, resumes

    def remove(self, name: bytes) -> None:
        """Forget a pause, if there is one."""
        self.active.pop(name, None)


@final
class PauseFiles(Pauses):
    """Pauses that survive the owner's process: one small file each in the server's temporary directory.

    The files are written inline, before the reply, and need no fsync. They use the machine's monotonic clock, because
    each process has its own Trio clock.
    """

    def __init__(self, directory: Path, now: float) -> None:
        super().__init__()
        self._directory = directory
        directory.mkdir(exist_ok=True)
        for file in directory.glob("*.pause"):
            name, seconds, resumes = file.read_bytes().split()
            self.active[name] = int(seconds), now + float(resumes) - time.monotonic()

    def add(self, name: bytes, seconds: int, resumes: float) -> None:
        super().add(name, seconds, resumes)
        temporary = self._directory / "new"
        try:
            temporary.write_bytes(b"%b %d %f" % (name, seconds, time.monotonic() + seconds))
            temporary.replace(self._path(name))
        except OSError as error:
            _log.warning("The pause of tube %r will not survive an owner restart: %s", name.decode(), error)

    def remove(self, name: bytes) -> None:
        super().remove(name)
        try:
            self._path(name).unlink(missing_ok=True)
        except OSError as error:
            _log.warning("Cannot remove the saved pause of tube %r: %s", name.decode(), error)

    def _path(self, name: bytes) -> Path:
        return self._directory / f"{hashlib.sha256(name).hexdigest()}.pause"  # tube names may contain slashes
