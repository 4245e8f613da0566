"""An etcd for the benchmarks of leases, in a process of its own, and what runs a case that may fail for it.

`python -m benchmarks.leases._server` starts one, prints its URL and process id, and ends it when its input ends.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager
from typing import Final, cast

import attrs
import trio
import trio.testing

from benchmarks._common._harness import Case, CaseFailed, Sample, Watch
from benchmarks._common._processes import ROOT, Worker
from examples._etcd import NoEtcd, etcd_server
from leases import EtcdStore, LeasesError, StoreLimits

LEASES: Final = 1000
"""How many are there to be renewed, under ids of the length that a lease manager gives."""
LEASE_TTL: Final = 600
"""Seconds. They outlive a run, however busy the machine is."""
LIMITS: Final = StoreLimits(min_ttl=2)
"""What etcd takes by itself."""

_FIRST_ID = 10**18


@attrs.frozen
class Server:
    """An etcd that runs: the URL of a store on it, and its process id."""

    url: str
    pid: int

    @property
    def address(self) -> str:
        """Its `host:port`."""
        return self.url.split("/")[2]


def lease_ids(count: int = LEASES) -> range:
    """The ids of the first so many leases."""
    return range(_FIRST_ID, _FIRST_ID + count)


def child(module: str, **variables: str) -> Worker:
    """A module of the benchmarks as a process that answers, with some variables in its environment."""
    path = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))
    env = {**os.environ, "PYTHONPATH": path, "NO_PROXY": "127.0.0.1", **variables}
    return Worker([sys.executable, "-m", f"benchmarks.{module}"], env=env)


@contextmanager
def etcd() -> Generator[Server, None, None]:
    """A server with its leases for the length of the block; `CaseFailed` says why there is none."""
    with child("leases._server") as worker:
        answer = worker.ask("start", within=60)
        if "error" in answer:
            raise CaseFailed(str(answer["error"]))
        server = Server(str(answer["url"]), int(answer["pid"]))
        run(_grant_all, server.url)
        yield server


async def _grant_all(url: str) -> None:
    async with EtcdStore(url):
        pass  # the default transport imports etcd3-py, or says that it is missing
    async with EtcdStore(f"{url}?rpc=gateway") as store, trio.open_nursery() as nursery:
        left = iter(lease_ids())

        async def grant() -> None:
            for lease in left:
                await store.grant(LEASE_TTL, lease_id=lease)

        for _ in range(16):
            nursery.start_soon(grant)


def run(body: Callable[..., Awaitable[object]], *args: object, virtual: bool = False) -> None:
    """`trio.run`, on a clock that skips every wait if it is virtual. What a store says is a failed case: that etcd3-py
    is missing, that the server does not answer."""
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
    name: str, family: str, n: int, body: Callable[[Watch, int], Awaitable[int]], *, virtual: bool = False
) -> Case:
    """A case that is left out if its store fails. The body says how many operations it did."""

    def measured(wanted: int) -> Sample:
        watch, done = Watch(), 0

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
