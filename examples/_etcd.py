"""An etcd server for an example, on a free port of this machine, with its data in a temporary directory."""

from __future__ import annotations

import shutil
import socket
import subprocess
import tempfile
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import trio

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

READY_WITHIN = 30.0
"""Seconds."""


class NoEtcd(Exception):
    """There is no etcd on this machine, or it did not start; the message says what to do."""


@attrs.frozen
class Etcd:
    """A server that runs: the URL of a store on it, and its process."""

    url: str
    process: trio.Process


def etcd_program() -> Path:
    """Return the etcd executable on PATH. Raises `NoEtcd` if there is none."""
    found = shutil.which("etcd")
    if found is None:
        raise NoEtcd("etcd was not found on PATH. On Debian: apt install etcd-server")
    return Path(found)


def free_ports(count: int) -> list[int]:
    """Ports of the loopback that nobody has at the moment."""
    held = [socket.socket() for _ in range(count)]
    try:
        for item in held:
            item.bind(("127.0.0.1", 0))
        return [item.getsockname()[1] for item in held]
    finally:
        for item in held:
            item.close()


@asynccontextmanager
async def etcd_server() -> AsyncGenerator[Etcd, None]:
    """It runs for the length of the block; then it is ended, and its data is removed. Raises `NoEtcd`."""
    program = etcd_program()
    client, peer = free_ports(2)
    with tempfile.TemporaryDirectory(prefix="tenure-etcd-") as place:
        command: list[str] = [
            str(program),
            "--name=example",
            f"--data-dir={place}/data",
            "--log-level=error",
            "--logger=zap",
        ]
        for role, port in (("client", client), ("peer", peer)):
            command += [f"--listen-{role}-urls=http://127.0.0.1:{port}"]
        command += [f"--advertise-client-urls=http://127.0.0.1:{client}"]
        command += [f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}"]
        command += [f"--initial-cluster=example=http://127.0.0.1:{peer}"]
        process = await trio.lowlevel.open_process(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            await _answers(process, client)
            yield Etcd(f"etcd://127.0.0.1:{client}/example", process)
        finally:
            process.kill()
            with trio.CancelScope(shield=True):
                await process.wait()


async def _answers(process: trio.Process, port: int) -> None:
    """Wait until the server takes writes."""
    from leases import EtcdStore, LeasesError

    with trio.move_on_after(READY_WITHIN):
        while process.poll() is None:
            try:
                async with EtcdStore(f"etcd://127.0.0.1:{port}/ready?rpc=gateway"):
                    return
            except LeasesError:
                await trio.sleep(0.05)
    raise NoEtcd(f"etcd did not come up on port {port} within {READY_WITHIN:.0f} s, or has ended by itself")
