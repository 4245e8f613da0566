"""A durable counter in Tenure, through the public API with default settings."""

from __future__ import annotations

import uuid
from dataclasses import dataclass
from functools import partial
from importlib.metadata import version
from pathlib import Path

import trio
from _counter import WORKLOADS, Workload, database, server_process
from _worker import Stopwatch, main

from actors import Request, handles, open_system
from actors.entities import Entity, open_entities


@dataclass
class CounterState:
    total: int = 0


@dataclass(frozen=True)
class Add(Request[int]):
    amount: int


@dataclass(frozen=True)
class Read(Request[int]):
    pass


class Counter(Entity[Add | Read, CounterState]):
    @handles(Add)
    def add(self, msg: Add) -> int:
        self.state.total += msg.amount
        return self.state.total

    @handles(Read)
    def read(self, msg: Read) -> int:
        return self.state.total


async def measure(workload: Workload, url: str, watch: Stopwatch, n: int) -> int:
    keys, each = workload.caller_keys(), max(1, n // workload.callers)

    async def call(key: str, count: int, reads: bool) -> None:
        ref = entities.ref(Counter, key)
        for _ in range(count):
            await ref.ask(Read() if reads else Add(1), request_id=uuid.uuid4().hex if workload.request_ids else None)

    async def call_all(count: int, reads: bool) -> None:
        async with trio.open_nursery() as nursery:
            for key in keys:
                nursery.start_soon(call, key, count, reads)

    async with open_system() as system, open_entities(system, Counter, store=url) as entities:
        await call_all(1, False)
        with watch:
            await call_all(each, workload.reads)
    async with open_system() as system, open_entities(system, Counter, store=url) as entities:
        workload.check([await entities.ref(Counter, key).ask(Read()) for key in keys[::32]], each)
    return each * len(keys)


def run(workload: Workload, watch: Stopwatch, n: int) -> int:
    watch.server = server_process(workload)
    with database(workload, "sqlite:{}") as url:
        return trio.run(measure, workload, url, watch, n)


async def write_new_keys(workload: Workload, url: str) -> None:
    numbers = iter(range(workload.keys))

    async def call() -> None:
        for number in numbers:
            await entities.ref(Counter, f"key-{number}").ask(Add(1))

    async with (
        open_system() as system,
        open_entities(system, Counter, store=url) as entities,
        trio.open_nursery() as nursery,
    ):
        for _ in range(workload.callers):
            nursery.start_soon(call)


def memory(watch: Stopwatch, n: int) -> None:
    """Write `n` keys once each, and report the process's peak resident memory."""
    workload = Workload(256, n)
    with database(workload, "sqlite:{}") as url, watch:
        trio.run(write_new_keys, workload, url)
    # Unlike ru_maxrss, VmHWM is not inherited from the parent process.
    watch.extra["peak_bytes"] = 1024 * int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])


if __name__ == "__main__":
    main(version("tenure"), {"memory": memory} | {name: partial(run, each) for name, each in WORKLOADS.items()})
