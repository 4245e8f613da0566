"""The reference server, Debian's beanstalkd 1.12. See `differential` for the comparisons."""

import contextlib
import os
import shutil
import subprocess
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Self

import pytest
import trio

from tests._missing import skip_or_fail
from tests._ports import free_port
from tests.leases._etcd import _bound_to_this_process

READY = 30.0  # timeout for each wait, in seconds

# -- the reference server


def require_beanstalkd() -> Path:
    """Return the executable. If it is missing, skip the test, or fail it when CI=true."""
    found = shutil.which("beanstalkd")
    if found is None:
        skip_or_fail("beanstalkd was not found on PATH: run `make servers`")
    return Path(found)


class Beanstalkd:
    """A context manager that runs beanstalkd with `flags`, on loopback or a Unix socket."""

    def __init__(self, *flags: str, socket_file: Path | None = None) -> None:
        self.program = require_beanstalkd()
        self.flags = flags
        self.socket_file = socket_file
        self.port = 0
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        """Host and port, or `unix:PATH`."""
        if self.socket_file is not None:
            return f"unix:{self.socket_file}"
        return f"127.0.0.1:{self.port}"

    @property
    def process_id(self) -> int:
        """The server's process ID."""
        assert self._process is not None
        return self._process.pid

    async def connect(self) -> trio.SocketStream:
        """Open a connection."""
        return await trio.open_tcp_stream("127.0.0.1", self.port)

    def __enter__(self) -> Self:
        """Start the server and wait until it listens. Retries on another port after a conflict."""
        end = time.monotonic() + READY
        while time.monotonic() < end:
            self.port = free_port()
            host = "127.0.0.1" if self.socket_file is None else self.address
            command = [str(self.program), "-l", host, "-p", str(self.port), *self.flags]
            process = self._process = subprocess.Popen(
                [*_bound_to_this_process(), *command], stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            )
            while process.poll() is None and time.monotonic() < end:
                if _listens(process.pid):
                    return self
                time.sleep(0.001)
            self.__exit__()
        raise AssertionError(f"{self.program} does not start: {' '.join(command)}")

    def __exit__(self, *args: object) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait(10)
            self._process = None


def _listens(process_id: int) -> bool:
    """Return whether a process is listening, without a trial connection, which `stats` would count."""
    own = set[str]()
    with contextlib.suppress(OSError):
        for entry in os.scandir(f"/proc/{process_id}/fd"):
            with contextlib.suppress(OSError):
                own.add(os.readlink(entry.path))
    listening = {
        f"socket:[{words[9]}]"
        for line in Path("/proc/net/tcp").read_text().splitlines()[1:]
        if (words := line.split())[3] == "0A"
    }
    for line in Path("/proc/net/unix").read_text().splitlines()[1:]:
        words = line.split()
        if words[3] == "00010000":
            listening.add(f"socket:[{words[6]}]")
    return bool(own & listening)


@pytest.fixture
def beanstalkd() -> Iterator[Beanstalkd]:
    """Run a private beanstalkd for one test."""
    with Beanstalkd() as server:
        yield server


# -- reply parsing


def split_replies(stream: bytes) -> list[bytes]:
    """Split a server's output into replies, each with its body."""
    replies: list[bytes] = []
    while stream:
        line = stream.partition(b"\r\n")[0]
        size = len(line) + 2
        if line.startswith((b"RESERVED ", b"FOUND ", b"OK ")):
            size += int(line.split()[-1]) + 2
        replies.append(stream[:size])
        stream = stream[size:]
    return replies


def inserted(replies: Iterable[bytes]) -> list[int]:
    """Return the IDs from `INSERTED` replies, in order."""
    return sorted(int(reply.split()[1]) for reply in replies if reply.startswith(b"INSERTED"))
