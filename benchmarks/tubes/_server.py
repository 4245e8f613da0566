"""Run a server as a subprocess and read its CPU and memory usage from the kernel."""

import os
import resource
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from benchmarks._common._harness import CaseFailed
from benchmarks._common._processes import ROOT

STARTUP_TIMEOUT: Final = 60.0
"""Startup timeout in seconds, including log replay."""
STOP_TIMEOUT: Final = 3.0
"""Seconds between SIGTERM and SIGKILL."""
PROCESSORS: Final = sorted(os.sched_getaffinity(0))
"""The CPUs available at startup. The server uses the first, and the clients the last."""
HOST: Final = "127.0.0.1"
STORE: Final = ROOT / ".bench"
"""The servers' data directory. The system's temporary directory might not be on a real disk."""


class ServerProcess:
    """A server process that runs until `close`.

    In `command`, `{port}` is replaced by a free port and `{store}` by a temporary directory. Raises `CaseFailed` if the
    server does not respond.
    """

    def __init__(self, command: Sequence[str]) -> None:
        self.port = _free_port()
        self._stack = ExitStack()
        substitutions = {"{port}": str(self.port)}
        if "{store}" in command:
            STORE.mkdir(exist_ok=True)
            substitutions["{store}"] = self._stack.enter_context(
                tempfile.TemporaryDirectory(prefix="tubes-", dir=STORE)
            )
        self._stderr = tempfile.TemporaryFile()  # noqa: SIM115 - the stack closes it
        self._stack.enter_context(self._stderr)
        self._command = [substitutions.get(word, word) for word in command]
        try:
            self._child = self._spawn()
        except OSError as failure:
            self._stack.close()
            raise CaseFailed(str(failure)) from failure
        self._stack.callback(self._terminate)
        try:
            self._wait_until_ready()
        except BaseException:
            self.close()
            raise

    def restart(self) -> None:
        """Stop the server, start it on the same port and data, and wait for its first reply."""
        self._terminate()
        self._child = self._spawn()
        self._wait_until_ready()

    def close(self) -> None:
        """Stop the server and delete its data."""
        self._stack.close()

    def cpu(self) -> float:
        """Return the CPU seconds of the server and its descendants, including exited ones.

        Uses per-process CPU clocks, which have finer resolution than the ticks in /proc/PID/stat.
        """
        seconds = 0.0
        for pid in self._process_tree():
            with suppress(OSError):  # an exited process is included in its parent's total
                seconds += time.clock_gettime((~pid << 3) | 2)
                words = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
                seconds += (int(words[13]) + int(words[14])) / os.sysconf("SC_CLK_TCK")
        return seconds

    def resident(self) -> int:
        """Return the resident memory of the server and its descendants, in bytes."""
        pages = (int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in self._process_tree())
        return sum(pages) * resource.getpagesize()

    def connect(self) -> socket.socket:
        """Open a connection with TCP_NODELAY and a 60-second timeout."""
        made = socket.create_connection((HOST, self.port), timeout=60)
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return made

    def _spawn(self) -> subprocess.Popen[bytes]:
        return subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=self._stderr)

    def _process_tree(self) -> list[int]:
        found = [self._child.pid]
        for pid in found:  # grows meanwhile
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                with suppress(OSError):
                    found += map(int, children.read_text().split())
        return found

    def _wait_until_ready(self) -> None:
        """Pin a single-process server to one CPU, raise its file limit, and wait for its first reply."""
        if "--processes" not in list(self._child.args):
            os.sched_setaffinity(self._child.pid, {PROCESSORS[0]})
        hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.prlimit(self._child.pid, resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
        end = time.monotonic() + STARTUP_TIMEOUT
        while self._child.poll() is None and time.monotonic() < end:
            try:
                with self.connect() as client:
                    client.sendall(b"list-tube-used\r\n")
                    if client.recv(100):
                        return
            except OSError:
                time.sleep(0.02)
        self._stderr.seek(0)
        output = " ".join(self._stderr.read().decode(errors="replace").split())[-300:]
        raise CaseFailed(f"{self._child.args!r} does not answer, its status is {self._child.poll()}: {output}")

    def _terminate(self) -> None:
        self._child.send_signal(signal.SIGTERM)
        try:
            self._child.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            self._child.kill()
            self._child.wait()


def _free_port() -> int:
    with socket.create_server((HOST, 0)) as taken:
        port: int = taken.getsockname()[1]
        return port
