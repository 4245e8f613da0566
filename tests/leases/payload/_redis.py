"""Redis or Valkey test servers that can be killed, paused and restarted.

The binary comes from PATH. Each server has its own loopback port and data directory, in memory if possible.
"""

import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import weakref
from contextlib import suppress
from pathlib import Path
from typing import Self

import trio

from actors.testing import eventually
from tests._missing import skip_or_fail
from tests._ports import free_port
from tests._temp_dirs import quick_place

from .._etcd import READY, _bound_to_this_process, _end

Reply = bytes


def find_redis() -> Path | None:
    """Find Valkey or Redis on PATH."""
    found = shutil.which("valkey-server") or shutil.which("redis-server")
    return None if found is None else Path(found)


def require_redis() -> Path:
    """Return the server executable. If there is none, skip the test, or fail it when CI is set."""
    path = find_redis()
    if path is None:
        skip_or_fail("there is no Redis: apt install redis-server (or valkey-server)")
    return path


class RedisServer:
    """One server, with a directory and a port that stay the same over its restarts. `arguments` are its flags."""

    def __init__(self, *arguments: str) -> None:
        self.program = require_redis()
        self.arguments = arguments
        self.place = Path(tempfile.mkdtemp(prefix="tenure-redis-", dir=quick_place()))
        self.log_file = self.place / "log"
        self.port = free_port()
        self._processes: list[subprocess.Popen[bytes]] = []  # at most one
        # Also runs after a test failure, on garbage collection and at interpreter exit.
        self._end = weakref.finalize(self, _end, self._processes, self.place)

    @property
    def endpoint(self) -> str:
        """Host and port."""
        return f"127.0.0.1:{self.port}"

    @property
    def url(self) -> str:
        """The URL of its first database."""
        return f"redis://{self.endpoint}/0"

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *args: object) -> None:
        self.stop()

    def start(self) -> None:
        """Start the server and wait until it is ready, retrying on a port conflict."""
        for _ in range(5):
            self.launch()
            end = time.monotonic() + READY
            while self.running and not self.answers():
                assert time.monotonic() < end, self.log
                time.sleep(0.02)
            if self.running:
                return
            self.port = free_port()
        raise AssertionError(f"{self.program} does not start\n{self.log}")

    def launch(self) -> None:
        """Start the process without waiting for readiness."""
        assert not self.running
        with self.log_file.open("ab") as log:
            self._processes[:] = [
                subprocess.Popen(
                    [*_bound_to_this_process(), str(self.program), *self._flags(), *self.arguments],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
            ]

    def _flags(self) -> tuple[str, ...]:
        return ("--port", str(self.port), "--bind", "127.0.0.1", "--dir", str(self.place), "--save", "")

    @property
    def running(self) -> bool:
        """Whether the process exists, even if paused."""
        return bool(self._processes) and self._processes[0].poll() is None

    @property
    def log(self) -> str:
        """Return the tail of the server log."""
        return self.log_file.read_text(errors="replace")[-2000:]

    def ask(self, *words: str | bytes) -> Reply:
        """Send a command, block, and return up to 64 KiB of the raw reply.

        Sentinel closes all client connections of a server whose role it changes, so the command may be repeated.
        """
        for _ in range(2):
            with suppress(ConnectionResetError, BrokenPipeError):
                if reply := self._ask_once(words):
                    return reply
        return self._ask_once(words)

    def _ask_once(self, words: tuple[str | bytes, ...]) -> Reply:
        written = [word.encode() if isinstance(word, str) else word for word in words]
        with socket.create_connection(("127.0.0.1", self.port), 5) as connection:
            lines = [b"*%d" % len(written), *(line for word in written for line in (b"$%d" % len(word), word)), b""]
            connection.sendall(b"\r\n".join(lines))
            return connection.recv(65536)

    def answers(self) -> bool:
        """Return whether the server responds and has finished loading."""
        try:
            return not self.ask("PING").startswith((b"-LOADING", b"-BUSY"))
        except OSError:
            return False

    async def ready(self) -> None:
        """Wait until the server responds."""
        await eventually(lambda: trio.to_thread.run_sync(self.answers), within=READY, poll=0.02)

    def kill(self) -> None:
        """Send SIGKILL and wait for exit."""
        self._processes[0].kill()
        self._processes[0].wait(10)

    def terminate(self) -> None:
        """Send SIGTERM, for a clean shutdown, and wait for exit."""
        self._processes[0].terminate()
        self._processes[0].wait(READY)

    def pause(self) -> None:
        """Send SIGSTOP. Connections stay open."""
        process = self._processes[0]
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        """SIGCONT."""
        self._processes[0].send_signal(signal.SIGCONT)

    def stop(self) -> None:
        """Stop the server and remove its directory. This is idempotent."""
        self._end()


class SentinelServer(RedisServer):
    """A Sentinel that monitors `primary` as the service "main". `settings` are extra configuration lines."""

    def __init__(self, primary: RedisServer, *settings: str) -> None:
        super().__init__()
        self._config = self.place / "sentinel.conf"
        self._config.write_text("\n".join([f"sentinel monitor main 127.0.0.1 {primary.port} 1", *settings, ""]))

    def _flags(self) -> tuple[str, ...]:
        return (str(self._config), "--sentinel", "--port", str(self.port), "--bind", "127.0.0.1")


def key(lease_id: int) -> str:
    return f"tenure:payloads:{lease_id:016x}"
