"""Run etcd for the lease benchmarks, and turn store errors into skipped cases.

`python -m benchmarks.leases._server` starts etcd, prints its URL and process id, and stops it at end of input.
"""

import json
import os
import sys
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager
from typing import Final, cast

import attrs
import trio
import trio.testing

from benchmarks._common._harness import Case, CaseFailed, Sample, Stopwatch
from benchmarks._common._processes import ROOT, Worker
from examples._etcd import NoEtcd, etcd_server
from leases import EtcdStore, LeasesError, StoreLimits

LEASES: Final = 1000
"""Number of leases to renew. Their ids are as long as those that a lease manager generates."""
LEASE_TTL: Final = 600
"""Seconds. Long enough to outlast a run on a loaded machine."""
LIMITS: Final = StoreLimits(min_ttl=2)
"""The minimum TTL of an etcd with default settings."""

_FIRST_ID = 10**18


@attrs.frozen
class EtcdProcess:
    """The store URL and process id of a running etcd."""

    url: str
    pid: int

    @property
    def address(self) -> str:
        """The server's `host:port`."""
        return self.url.split("/")[2]


def lease_ids(count: int = LEASES) -> range:
    """Return the ids of the first `count` leases."""
    return range(_FIRST_ID, _FIRST_ID + count)


def child(module: str, **variables: str) -> Worker:
    """Return a worker that runs a benchmark module with additional environment variables."""
    path = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))
    env = {**os.environ, "PYTHONPATH": path, "NO_PROXY": "127.0.0.1", **variables}
    return Worker([sys.executable, "-m", f"benchmarks.{module}"], env=env)


@contextmanager
def etcd() -> Generator[EtcdProcess]:
    """Run etcd with the leases granted for the duration of the block. Raises `CaseFailed` if it cannot start."""
    with child("leases._server") as worker:
        answer = worker.ask("start", within=60)
        if "error" in answer:
            raise CaseFailed(str(answer["error"]))
        server = EtcdProcess(str(answer["url"]), int(answer["pid"]))
        run(_grant_all, server.url)
        yield server


async def _grant_all(url: str) -> None:
    async with EtcdStore(f"{url}?rpc=etcd3py"):
        pass  # Fail early without etcd3-py. The default transport would fall back to the native one.
    async with EtcdStore(f"{url}?rpc=gateway") as store, trio.open_nursery() as nursery:
        left = iter(lease_ids())

        async def grant() -> None:
            for lease in left:
                await store.grant(LEASE_TTL, lease_id=lease)

        for _ in range(16):
            nursery.start_soon(grant)


def run(body: Callable[..., Awaitable[object]], *args: object, virtual: bool = False) -> None:
    """Call `trio.run`, optionally in virtual time, and convert store errors to `CaseFailed`."""
    clock = trio.testing.MockClock(autojump_threshold=0) if virtual else None
    try:
        trio.run(body, *args, clock=clock)
    except Exception as error:
        first: BaseException = error
        while isinstance(first, BaseExceptionGroup):
            first = cast("BaseExceptionGroup[BaseException]", first).exceptions[0]
        if not isinstance(first, (LeasesError, CaseFailed)):
            raise
        raise CaseFailed(str(first)) from error


def store_case(
    name: str, family: str, n: int, body: Callable[[Stopwatch, int], Awaitable[int]], *, virtual: bool = False
) -> Case:
    """Return a case that is skipped on store errors. `body` returns its operation count."""

    def measured(wanted: int) -> Sample:
        watch, done = Stopwatch(), 0

        async def main() -> None:
            nonlocal done
            done = await body(watch, wanted)

        run(main, virtual=virtual)
        return Sample(done, watch.wall, watch.cpu, watch.extra)

    return Case(name, family, n, measured, optional=True)


async def _serve() -> None:
    try:
        async with etcd_server() as server:
            print(json.dumps({"url": server.url, "pid": server.process.pid}), flush=True)
            await trio.to_thread.run_sync(sys.stdin.read, abandon_on_cancel=True)
    except NoEtcd as missing:
        print(json.dumps({"error": str(missing)}), flush=True)


if __name__ == "__main__":
    trio.run(_serve)
