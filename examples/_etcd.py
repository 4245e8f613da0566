"""Start a temporary etcd server on a free loopback port."""

import shutil
import socket
import subprocess
import tempfile
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

import attrs
import trio

STARTUP_TIMEOUT = 30.0
"""Seconds."""


class NoEtcd(Exception):
    """etcd is not installed or failed to start."""


@attrs.frozen
class Etcd:
    """A running etcd server."""

    url: str
    process: trio.Process


def etcd_program() -> Path:
    """Return the etcd executable on PATH. Raises `NoEtcd` if there is none."""
    found = shutil.which("etcd")
    if found is None:
        raise NoEtcd("etcd was not found on PATH. On Debian: apt install etcd-server")
    return Path(found)


def free_ports(count: int) -> list[int]:
    """Return `count` loopback ports that are currently unused."""
    held = [socket.socket() for _ in range(count)]
    try:
        for item in held:
            item.bind(("127.0.0.1", 0))
        return [item.getsockname()[1] for item in held]
    finally:
        for item in held:
            item.close()


@asynccontextmanager
async def etcd_server() -> AsyncGenerator[Etcd]:
    """Run etcd for the duration of the block, then delete its data. Raises `NoEtcd` if it cannot start."""
    program = etcd_program()
    client, peer = free_ports(2)
    with tempfile.TemporaryDirectory(prefix="tenure-etcd-") as directory:
        command: list[str] = [
            str(program),
            "--name=example",
            f"--data-dir={directory}/data",
            "--log-level=error",
            "--logger=zap",
        ]
        for role, port in (("client", client), ("peer", peer)):
            command += [f"--listen-{role}-urls=http://127.0.0.1:{port}"]
        command += [f"--advertise-client-urls=http://127.0.0.1:{client}"]
        command += [f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}"]
        command += [f"--initial-cluster=example=http://127.0.0.1:{peer}"]
        # With its own process group, it does not get the terminal's Ctrl-C, so its clients can still shut down.
        process = await trio.lowlevel.open_process(
            command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, process_group=0
        )
        try:
            await _wait_until_ready(process, client)
            yield Etcd(f"etcd://127.0.0.1:{client}/example", process)
        finally:
            process.kill()
            with trio.CancelScope(shield=True):
                await process.wait()


async def _wait_until_ready(process: trio.Process, port: int) -> None:
    with trio.move_on_after(STARTUP_TIMEOUT):
        while process.poll() is None:
            if await _is_healthy(port):
                return
            await trio.sleep(0.05)
    raise NoEtcd(f"etcd exited or was not ready on port {port} within {STARTUP_TIMEOUT:.0f} s")


async def _is_healthy(port: int) -> bool:
    """Ask etcd's health check. Opening a store instead would log a warning for each attempt that comes too early."""
    try:
        async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
            await stream.send_all(b"GET /health HTTP/1.0\r\n\r\n")
            response = b"".join([bytes(data) async for data in stream])
    except OSError, trio.BrokenResourceError:
        return False
    return b'"health":"true"' in response
