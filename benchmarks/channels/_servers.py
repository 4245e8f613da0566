"""The servers that channels of several processes need: an etcd, and two Redis, of which one loses nothing.

`python -m benchmarks.channels._servers` starts them, prints their URLs, and ends them when its input ends.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Generator
from contextlib import contextmanager
from typing import Final

import attrs
import trio

from benchmarks._common._harness import CaseFailed
from benchmarks.leases._server import child
from examples._etcd import NoEtcd, etcd_server
from examples._redis import NoRedis, redis_server

READY_WITHIN: Final = 30.0
"""Seconds."""
DURABLE: Final = ("--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0")
"""What a Redis says to have is on the disk."""


@attrs.frozen
class Server:
    """One that runs: its URL, and its process id."""

    url: str
    pid: int


@attrs.frozen
class Servers:
    """An etcd, a Redis that keeps its data in memory, and one that has them on the disk."""

    etcd: Server
    redis: Server
    durable: Server


@contextmanager
def servers() -> Generator[Servers, None, None]:
    """They run for the length of the block; `CaseFailed` says why there are none."""
    with child("channels._servers") as worker:
        answer = worker.ask("start", within=2 * READY_WITHIN)
        if "error" in answer:
            raise CaseFailed(str(answer["error"]))
        yield Servers(**{name: Server(*place) for name, place in answer.items()})


async def _serve() -> None:
    try:
        async with etcd_server() as etcd, redis_server() as redis, redis_server(*DURABLE) as durable:
            servers = {"etcd": etcd, "redis": redis, "durable": durable}
            found = {name: (server.url, server.process.pid) for name, server in servers.items()}
            print(json.dumps(found), flush=True)
            await trio.to_thread.run_sync(sys.stdin.read, abandon_on_cancel=True)
    except (NoEtcd, NoRedis) as missing:
        print(json.dumps({"error": str(missing)}), flush=True)


if __name__ == "__main__":
    trio.run(_serve)
