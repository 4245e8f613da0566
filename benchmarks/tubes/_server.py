"""A server as a child process: started with a place of its own, watched by the kernel's figures, ended by its id."""

from __future__ import annotations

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

READY_WITHIN: Final = 20.0
"""Seconds until a server must have answered for the first time."""
ENDS_WITHIN: Final = 3.0
"""Seconds that it has after SIGTERM."""
PROCESSORS: Final = sorted(os.sched_getaffinity(0))
"""Those of this process when it began: a server has the first, its clients the last."""
HOST: Final = "127.0.0.1"
STORE: Final = ROOT / ".bench"
"""Where the servers write; on a disk, which a folder for temporary files need not be."""


class Server:
    """One that runs, on the first processor of this machine, until `close`.

    In its command `{port}` stands for a free port, and `{store}` for a folder that is removed in the end. Raises
    CaseFailed when it does not answer.
    """

    def __init__(self, command: Sequence[str]) -> None:
        self.port = _free_port()
        self._stack = ExitStack()
        places = {"{port}": str(self.port)}
        if "{store}" in command:
            STORE.mkdir(exist_ok=True)
            places["{store}"] = self._stack.enter_context(tempfile.TemporaryDirectory(prefix="tubes-", dir=STORE))
        self._said = tempfile.TemporaryFile()  # noqa: SIM115 - the stack closes it
        self._stack.enter_context(self._said)
        try:
            self._child = subprocess.Popen(
                [places.get(word, word) for word in command],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=self._said,
            )
        except OSError as failure:
            self._stack.close()
            raise CaseFailed(str(failure)) from failure
        self._stack.callback(self._end)
        try:
            self._settle()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """End it, and remove what it has written."""
        self._stack.close()

    def cpu(self) -> float:
        """Seconds of processors that it and its children have used, those that have ended included.

        By the kernel's clock of each process, which is finer than the ticks in its `stat`.
        """
        seconds = 0.0
        for pid in self._family():
            with suppress(OSError):  # it has ended meanwhile; its parent's figure has it then
                seconds += time.clock_gettime((~pid << 3) | 2)
                words = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
                seconds += (int(words[13]) + int(words[14])) / os.sysconf("SC_CLK_TCK")
        return seconds

    def resident(self) -> int:
        """Bytes of memory that it and its children have."""
        pages = (int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in self._family())
        return sum(pages) * resource.getpagesize()

    def connect(self) -> socket.socket:
        """A new connection to it, without delays; reads and writes fail after a minute."""
        made = socket.create_connection((HOST, self.port), timeout=60)
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return made

    def _family(self) -> list[int]:
        found = [self._child.pid]
        for pid in found:  # grows meanwhile
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                with suppress(OSError):
                    found += map(int, children.read_text().split())
        return found

    def _settle(self) -> None:
        """Give it a processor and as many files as may be, and wait for its first answer. One in several processes has
        all processors."""
        if "--processes" not in list(self._child.args):
            os.sched_setaffinity(self._child.pid, {PROCESSORS[0]})
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.prlimit(self._child.pid, resource.RLIMIT_NOFILE, (most, most))
        end = time.monotonic() + READY_WITHIN
        while self._child.poll() is None and time.monotonic() < end:
            try:
                with self.connect() as client:
                    client.sendall(b"list-tube-used\r\n")
                    if client.recv(100):
                        return
            except OSError:
                time.sleep(0.02)
        self._said.seek(0)
        said = " ".join(self._said.read().decode(errors="replace").split())[-300:]
        raise CaseFailed(f"{self._child.args!r} does not answer, its status is {self._child.poll()}: {said}")

    def _end(self) -> None:
        self._child.send_signal(signal.SIGTERM)
        try:
            self._child.wait(ENDS_WITHIN)
        except subprocess.TimeoutExpired:
            self._child.kill()
            self._child.wait()


def _free_port() -> int:
    with socket.create_server((HOST, 0)) as taken:
        port: int = taken.getsockname()[1]
        return port
