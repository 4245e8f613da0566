"""Importable functions for the tests to run in worker processes."""

import os
import subprocess
import sys
import time
from pathlib import Path


class UnpicklableError(Exception):
    """An exception that can be pickled but not unpickled."""

    def __init__(self, one: int, two: int) -> None:
        super().__init__("odd")


class Counter:
    @staticmethod
    def double(number: int) -> int:
        return 2 * number


def pid() -> int:
    return os.getpid()


def fail(text: str) -> None:
    raise ValueError(text)


def raise_unpicklable() -> None:
    raise UnpicklableError(1, 2)


def die(status: int) -> None:
    os._exit(status)


def leave() -> None:
    sys.exit(3)


def make(size: int) -> bytes:
    return b"x" * size


def length(data: bytes) -> int:
    return len(data)


def hang(folder: str) -> None:
    """Report the PIDs of this process and its child, then hang."""
    child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(1000)"])
    fresh = Path(folder, "fresh")
    fresh.write_text(f"{os.getpid()} {child.pid}")
    fresh.replace(Path(folder, "pids"))
    while True:
        time.sleep(1000)
