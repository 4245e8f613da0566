"""The holder of claims is killed: how long until the next in line has them.

`python -m benchmarks.leases._takeover` is a contender, in a process that can be killed. It answers to *stand* when it
is in line for all claims, and to *hold* when it has them, with the times at which it got them.
"""

from __future__ import annotations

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
from benchmarks.leases._distribution import Spread
from benchmarks.leases._server import LIMITS, Server, child, run
from leases import Leases, MemoryStore, PrefixView, open_leases

PREFIX: Final = "bench"
WITHIN: Final = 60.0
"""Seconds after which a contender that does not answer is given up."""


@attrs.define
class Contender:
    """One that stands in line for a number of claims, each under a lease of its own."""

    leases: Leases
    claims: int
    ttl: int
    clock: Callable[[], float] = time.monotonic  # the same in all processes
    entered: list[float] = attrs.field(factory=list[float])
    has_all: trio.Event = attrs.field(factory=trio.Event)

    async def stand(self, nursery: trio.Nursery) -> None:
        """Returns when it is in line for all of them."""
        for number in range(self.claims):
            nursery.start_soon(self._contend, f"{PREFIX}/{number}")
        async with self.leases.hub.view(f"claims/{PREFIX}/") as line:
            await line.until(self._is_in_line)

    def _is_in_line(self, line: PrefixView) -> bool:
        mine = {kept.lease_id for kept in self.leases.manager.snapshot().leases}
        return sum(item.lease in mine for item in line.items.values()) == self.claims

    async def _contend(self, name: str) -> None:
        await trio.sleep(random.uniform(0, self.ttl / 3))  # so that its leases are not all renewed at once
        async with self.leases.claim(name, ttl=self.ttl):
            self.entered.append(self.clock())
            if len(self.entered) == self.claims:
                self.has_all.set()
            await trio.sleep_forever()


# ---------------------------------------------------------------- on the embedded store


def embedded(claims: int, *, ttl: int = 10) -> Spread:
    """Of a client that is cut off for good, in virtual time: exact."""
    found: list[Spread] = []

    async def main() -> None:
        store = MemoryStore()
        dead = store.client("dead")
        async with open_leases(store) as leases, trio.open_nursery() as living:
            heir = Contender(leases, claims, ttl, trio.current_time)
            async with open_leases(dead) as others, trio.open_nursery() as dying:
                await Contender(others, claims, ttl).stand(dying)
                await heir.stand(living)
                await trio.sleep(3 * ttl)
                since = trio.current_time()
                dead.partition()
                dying.cancel_scope.cancel()
            with trio.fail_after(10 * ttl):
                await heir.has_all.wait()
            living.cancel_scope.cancel()
        found.append(Spread(ttl, tuple(at - since for at in heir.entered)))

    run(main, virtual=True)
    return found[0]


# ---------------------------------------------------------------- processes on etcd


def on_etcd(server: Server, claims: int, kills: int, *, ttl: int = 2) -> Spread:
    """Of processes that are killed one after the other, as by `kill -9`."""
    taken: list[float] = []
    with ExitStack() as stack:

        def stand() -> tuple[Worker, int]:
            variables = {"TENURE_BENCH_STORE": f"{server.url}?rpc=gateway", "TENURE_BENCH_CLAIMS": f"{claims} {ttl}"}
            worker = stack.enter_context(child("leases._takeover", **variables))
            return worker, int(worker.ask("stand", within=WITHIN)["pid"])

        (_, holder), heir = stand(), stand()
        for left in reversed(range(kills)):
            since = time.monotonic()
            os.kill(holder, signal.SIGKILL)
            following = stand() if left else heir
            taken += [at - since for at in heir[0].ask("hold", within=WITHIN)["entered"]]
            holder, heir = heir[1], following
        os.kill(holder, signal.SIGKILL)  # it need not leave in order
    return Spread(ttl, tuple(taken))


async def _contend() -> None:
    claims, ttl = map(int, os.environ["TENURE_BENCH_CLAIMS"].split())
    async with open_leases(os.environ["TENURE_BENCH_STORE"], limits=LIMITS) as leases, trio.open_nursery() as nursery:
        contender = Contender(leases, claims, ttl)
        while line := await trio.to_thread.run_sync(sys.stdin.readline):
            answer: dict[str, object] = {"pid": os.getpid()}
            if line.strip() == "stand":
                await contender.stand(nursery)
            else:
                await contender.has_all.wait()
                answer["entered"] = contender.entered
            print(json.dumps(answer), flush=True)
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    trio.run(_contend)
