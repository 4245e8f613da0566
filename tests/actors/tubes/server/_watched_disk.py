"""A disk that records the thread of each write to a log, and that a test can hang or break.

It is controlled through files, so that it also works in a server's processes, which load it as `sitecustomize`.
"""

import errno
import os
import sys
import threading
import time
from pathlib import Path

VARIABLE = "WATCHED_DISK"
LONGEST_HANG = 30.0
SLOW_WRITE = 3.0
"""Replaces the server's limit. Two writes that a loaded machine delays would move the next ones to a thread."""


class WatchedDisk:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._hang, self._hung, self._failure, self._calls = (
            folder / name for name in ("hang", "hung", "failure", "calls")
        )

    def install(self, patch=setattr) -> None:
        """Watch the calls of this process."""
        pwrite, fdatasync = os.pwrite, os.fdatasync

        def write(descriptor, data, offset):
            if self._record("write", descriptor):
                # An import in `sitecustomize` would find the installed Tenure, which may not be the one under test.
                patch(sys.modules["actors.tubes._wal._stalls"], "SLOW_WRITE", SLOW_WRITE)
                self._misbehave()
            return pwrite(descriptor, data, offset)

        def sync(descriptor):
            self._record("fsync", descriptor)
            fdatasync(descriptor)

        patch(os, "pwrite", write)
        patch(os, "fdatasync", sync)

    def variables(self) -> dict[str, str]:
        """Return the environment variables that install this disk in a new process and its children."""
        (self._folder / "sitecustomize.py").write_bytes(Path(__file__).read_bytes())
        return {VARIABLE: str(self._folder), "PYTHONPATH": str(self._folder)}

    def take_calls(self) -> list[str]:
        """Return the calls since the last time, such as `direct write` or `threaded fsync`."""
        self._calls.touch()
        return self._calls.rename(self._folder / "taken").read_text().splitlines()

    def hang(self) -> None:
        """Make the next write wait for `resume`."""
        self._hang.touch()

    def is_hung(self) -> bool:
        """Return whether a write is waiting for `resume`."""
        return self._hung.exists()

    def resume(self) -> None:
        self._hung.unlink(missing_ok=True)

    def fail_once(self) -> None:
        self._failure.touch()

    def _record(self, call: str, descriptor: int) -> bool:
        is_log = "/log." in os.readlink(f"/proc/self/fd/{descriptor}")
        if is_log:
            place = "direct" if threading.current_thread() is threading.main_thread() else "threaded"
            with self._calls.open("a") as calls:
                calls.write(f"{place} {call}\n")
        return is_log

    def _misbehave(self) -> None:
        if self._failure.exists():
            self._failure.unlink()
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        if self._hang.exists():
            self._hang.rename(self._hung)
            end = time.monotonic() + LONGEST_HANG
            while self.is_hung() and time.monotonic() < end:
                time.sleep(0.01)
            self.resume()


if __name__ == "sitecustomize":
    WatchedDisk(Path(os.environ[VARIABLE])).install()
