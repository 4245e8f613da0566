"""Helpers that run third-party client test suites, which expect beanstalkd's default port."""

import fcntl
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests._missing import skip_or_fail

PORT = 11300


@contextmanager
def server(*options: str) -> Generator[None]:
    """Run a server on the default port, for one suite at a time."""
    with open(Path(tempfile.gettempdir()) / "tenure-port-11300.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        command = [sys.executable, "-m", "actors.cli", "tubes", "-l", "127.0.0.1", *options]
        with subprocess.Popen(command) as process:
            try:
                _wait_until_it_listens(process)
                yield
            finally:
                process.terminate()


def _wait_until_it_listens(process: subprocess.Popen[bytes]) -> None:
    while process.poll() is None:
        try:
            socket.create_connection(("127.0.0.1", PORT), timeout=10).close()
        except ConnectionRefusedError:
            time.sleep(0.01)
        else:
            return
    skip_or_fail(f"port {PORT} cannot be used: the server ended with status {process.returncode}")


def fetch(command: Sequence[str], folder: Path) -> None:
    """Download a published test suite."""
    program = shutil.which(command[0])
    if program is None:
        skip_or_fail(f"there is no {command[0]}")
    done = subprocess.run([program, *command[1:]], cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode:
        skip_or_fail(f"the suite cannot be fetched: {(done.stderr or done.stdout).strip()[-500:]}")
