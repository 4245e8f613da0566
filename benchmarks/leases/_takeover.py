"""Measure distributed lock failover after the holder is killed.

`python -m benchmarks.leases._takeover` runs one contender. It replies to `stand` once it is queued for all claims, and
to `hold` with the acquisition times once it holds them all.
"""

import json
import os
import random
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

import attrs
import trio

from benchmarks._common._processes import Worker
from benchmarks.leases._distribution import Distribution
from benchmarks.leases._server import LIMITS, EtcdProcess, child, run
from leases import Leases, MemoryStore, PrefixView, open_leases

PREFIX: Final = "bench"
TIMEOUT: Final = 60.0
"""Timeout in seconds for a contender's reply."""


@attrs.define
class Contender:
    """A client that queues for several claims, each with its own lease."""

    leases: Leases
    claims: int
    ttl: int
    clock: Callable[[], float] = time.monotonic  # the same in all processes
    entered: list[float] = attrs.field(factory=list[float])
    has_all: trio.Event = attrs.field(factory=trio.Event)

    async def enqueue(self, nursery: trio.Nursery) -> None:
        """Request all claims and return once every request is queued."""
        for number in range(self.claims):
            nursery.start_soon(self._contend, f"{PREFIX}/{number}")
        async with self.leases.hub.view(f"claims/{PREFIX}/") as line:
            await line.until(self._is_queued)

    def _is_queued(self, line: PrefixView) -> bool:
        mine = {kept.lease_id for kept in self.leases.manager.snapshot().leases}
        return sum(item.lease in mine for item in line.items.values()) == self.claims

    async def _contend(self, name: str) -> None:
        await trio.sleep(random.uniform(0, self.ttl / 3))  # so that its leases are not all renewed at once
        async with self.leases.claim(name, ttl=self.ttl):
            self.entered.append(self.clock())
            if len(self.entered) == self.claims:
                self.has_all.set()
            await trio.sleep_forever()


# -- on the embedded store


def embedded(claims: int, *, ttl: int = 10) -> Distribution:
    """Measure failover from a permanently partitioned client. Virtual time makes the result exact."""
    found: list[Distribution] = []

    async def main() -> None:
        store = MemoryStore()
        dead = store.client("dead")
        async with open_leases(store) as leases, trio.open_nursery() as living:
            successor = Contender(leases, claims, ttl, trio.current_time)
            async with open_leases(dead) as others, trio.open_nursery() as dying:
                await Contender(others, claims, ttl).enqueue(dying)
                await successor.enqueue(living)
                await trio.sleep(3 * ttl)
                since = trio.current_time()
                dead.partition()
                dying.cancel_scope.cancel()
            with trio.fail_after(10 * ttl):
                await successor.has_all.wait()
            living.cancel_scope.cancel()
        found.append(Distribution(ttl, tuple(at - since for at in successor.entered)))

    run(main, virtual=True)
    return found[0]


# -- processes on etcd


def on_etcd(server: EtcdProcess, claims: int, kills: int, *, ttl: int = 2) -> Distribution:
    """Measure failover as successive holder processes receive SIGKILL."""
    taken: list[float] = []
    with ExitStack() as stack:

        def enqueue() -> tuple[Worker, int]:
            variables = {"TENURE_BENCH_STORE": f"{server.url}?rpc=gateway", "TENURE_BENCH_CLAIMS": f"{claims} {ttl}"}
            worker = stack.enter_context(child("leases._takeover", **variables))
            return worker, int(worker.ask("stand", within=TIMEOUT)["pid"])

        (_, holder), successor = enqueue(), enqueue()
        for left in reversed(range(kills)):
            since = time.monotonic()
            os.kill(holder, signal.SIGKILL)
            following = enqueue() if left else successor
            taken += [at - since for at in successor[0].ask("hold", within=TIMEOUT)["entered"]]
            holder, successor = successor[1], following
        os.kill(holder, signal.SIGKILL)  # no graceful shutdown needed
    return Distribution(ttl, tuple(taken))


async def _contend() -> None:
    claims, ttl = map(int, os.environ["TENURE_BENCH_CLAIMS"].split())
    async with open_leases(os.environ["TENURE_BENCH_STORE"], limits=LIMITS) as leases, trio.open_nursery() as nursery:
        contender = Contender(leases, claims, ttl)
        while line := await trio.to_thread.run_sync(sys.stdin.readline):
            answer: dict[str, object] = {"pid": os.getpid()}
            if line.strip() == "stand":
                await contender.enqueue(nursery)
            else:
                await contender.has_all.wait()
                answer["entered"] = contender.entered
            print(json.dumps(answer), flush=True)
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    trio.run(_contend)
