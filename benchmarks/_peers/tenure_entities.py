"""A durable counter in Tenure, through the public API with default settings."""

import gc
import time
import uuid
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from importlib.metadata import version
from pathlib import Path

import trio
from _counter import WORKLOADS, Workload, database, server_process
from _worker import Stopwatch, main

from actors import Request, handles, open_system
from actors.entities import Entities, Entity, EntitySettings, open_entities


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


async def write_keys(entities: Entities, numbers: range, callers: int = 256) -> None:
    """Write each key once."""
    remaining = iter(numbers)

    async def call() -> None:
        for number in remaining:
            await entities.ref(Counter, f"key-{number}").ask(Add(1))

    async with trio.open_nursery() as nursery:
        for _ in range(callers):
            nursery.start_soon(call)


def memory(watch: Stopwatch, n: int) -> None:
    """Write `n` keys once each, and report the process's peak resident memory."""

    async def write(url: str) -> None:
        async with open_system() as system, open_entities(system, Counter, store=url) as entities:
            await write_keys(entities, range(n))

    with database(Workload(256, n), "sqlite:{}") as url, watch:
        trio.run(write, url)
    watch.extra["peak_bytes"] = peak_bytes()


def peak_bytes() -> int:
    # Unlike ru_maxrss, VmHWM is not inherited from the parent process.
    return 1024 * int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])


@contextmanager
def collection_times() -> Generator[list[float]]:
    """Yield a list that receives the CPU seconds of each garbage collection."""
    times: list[float] = []

    def record(phase: str, _info: object) -> None:
        if phase == "start":
            times.append(-time.thread_time())
        else:
            times[-1] += time.thread_time()

    gc.callbacks.append(record)
    try:
        yield times
    finally:
        gc.callbacks.remove(record)


def churn(callers: int, watch: Stopwatch, n: int) -> None:
    """Reach `max_active`, then time `n` new keys, each of which passivates another. Report the collector's part."""
    active = min(n, EntitySettings().max_active)
    settings = EntitySettings(max_active=active)

    async def write(url: str) -> list[float]:
        async with open_system() as system, open_entities(system, Counter, store=url, settings=settings) as entities:
            await write_keys(entities, range(active))
            with watch, collection_times() as times:
                await write_keys(entities, range(active, active + n), callers)
        return times

    with database(Workload(256, n), "sqlite:{}") as url:
        times = trio.run(write, url)
    watch.extra.update(gc_share=sum(times) / watch.cpu, longest_pause=max(times, default=0.0), peak_bytes=peak_bytes())


def churn_tuned(watch: Stopwatch, n: int) -> None:
    """Like `churn` with 256 callers, with the threshold that the manual suggests."""
    gc.set_threshold(20_000)
    churn(256, watch, n)


if __name__ == "__main__":
    cases = {name: partial(run, each) for name, each in WORKLOADS.items()}
    churns = {"churn": partial(churn, 256), "churn_16": partial(churn, 16), "churn_tuned": churn_tuned}
    main(version("tenure"), {"memory": memory, **churns, **cases})
