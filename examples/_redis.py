"""Start a temporary Redis or Valkey server on a free loopback port."""

import shutil
import subprocess
import tempfile
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

import attrs
import trio

from examples._etcd import free_ports

STARTUP_TIMEOUT = 30.0
"""Seconds."""


class NoRedis(Exception):
    """Redis is not installed or failed to start."""


def redis_program() -> Path:
    """Return the Valkey or Redis executable on PATH. Raises `NoRedis` if there is none."""
    found = shutil.which("valkey-server") or shutil.which("redis-server")
    if found is None:
        raise NoRedis("Redis was not found on PATH. On Debian: apt install redis-server")
    return Path(found)


@attrs.frozen
class Redis:
    """A running Redis server."""

    url: str
    process: trio.Process


@asynccontextmanager
async def redis_server(*flags: str) -> AsyncGenerator[Redis]:
    """Run Redis with extra `flags` for the duration of the block. Raises `NoRedis` if it cannot start."""
    program = redis_program()
    (port,) = free_ports(1)
    with tempfile.TemporaryDirectory(prefix="tenure-redis-") as directory:
        command = [str(program), "--port", str(port), "--bind", "127.0.0.1", "--dir", directory, "--save", "", *flags]
        # With its own process group, it does not get the terminal's Ctrl-C, so its clients can still shut down.
        process = await trio.lowlevel.open_process(
            command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, process_group=0
        )
        try:
            await _wait_until_ready(process, port)
            yield Redis(f"redis://127.0.0.1:{port}", process)
        finally:
            process.kill()
            with trio.CancelScope(shield=True):
                await process.wait()


async def _wait_until_ready(process: trio.Process, port: int) -> None:
    """Wait until the server accepts connections."""
    with trio.move_on_after(STARTUP_TIMEOUT):
        while process.poll() is None:
            try:
                async with await trio.open_tcp_stream("127.0.0.1", port):
                    return
            except OSError:
                await trio.sleep(0.05)
    raise NoRedis(f"Redis exited or was not ready on port {port} within {STARTUP_TIMEOUT:.0f} s")
