"""Servers for the multiprocess cases: etcd, a non-persistent Redis and a durable Redis.

`python -m benchmarks.channels._servers` reads a line of their names, starts them, prints their URLs and stops them at
end of input.
"""

import json
import sys
from collections.abc import Generator
from contextlib import AsyncExitStack, contextmanager
from typing import Final

import attrs
import trio

from benchmarks._common._harness import CaseFailed
from benchmarks.leases._server import child
from examples._etcd import NoEtcd, etcd_server
from examples._redis import NoRedis, redis_server

STARTUP_TIMEOUT: Final = 30.0
"""Seconds."""
DURABLE: Final = ("--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0")
"""Redis options that fsync before every reply."""


@attrs.frozen
class Server:
    """The URL and process id of a running server."""

    url: str
    pid: int


@attrs.frozen
class Servers:
    """The three running servers."""

    etcd: Server
    redis: Server
    durable: Server


@contextmanager
def servers() -> Generator[Servers]:
    """Run the servers for the duration of the block. Raises `CaseFailed` if they cannot start."""
    with running("etcd", "redis", "durable") as found:
        yield Servers(**found)


@contextmanager
def running(*names: str) -> Generator[dict[str, Server]]:
    """Like `servers`, but run only those with these names."""
    with child("channels._servers") as worker:
        answer = worker.ask(" ".join(names), within=2 * STARTUP_TIMEOUT)
        if "error" in answer:
            raise CaseFailed(str(answer["error"]))
        yield {name: Server(*place) for name, place in answer.items()}


async def _serve(names: list[str]) -> None:
    starters = {"etcd": etcd_server, "redis": redis_server, "durable": lambda: redis_server(*DURABLE)}
    try:
        async with AsyncExitStack() as stack:
            servers = {name: await stack.enter_async_context(starters[name]()) for name in names}
            found = {name: (server.url, server.process.pid) for name, server in servers.items()}
            print(json.dumps(found), flush=True)
            await trio.to_thread.run_sync(sys.stdin.read, abandon_on_cancel=True)
    except (NoEtcd, NoRedis) as missing:
        print(json.dumps({"error": str(missing)}), flush=True)


if __name__ == "__main__":
    trio.run(_serve, input().split())
