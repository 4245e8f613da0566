"""`python -m benchmarks.postgres [--quick] [--json FILE]`: the cost of channels on PostgreSQL. See `README.md`."""

import logging
import math
import os
import statistics
import sys
import tempfile
import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import psycopg
import trio

from actors import Child, Request, handles, one_for_one, open_system
from actors.entities import Entity, open_entities
from actors.mq import ChannelWorker, Message, open_channels
from benchmarks._common import _command
from leases import open_leases
from tests._postgres import PostgresServer, sql

_BODY: Final = os.urandom(1024)
_STEPS: Final = 10
_SIZE: Final = (
    "SELECT sum(pg_total_relation_size(oid)) FROM pg_class WHERE relkind = 'r' AND starts_with(relname, 'tenure_')"
)


def _cpu_seconds() -> float:
    """Return the CPU time of this process and all its descendants, which include the servers."""
    parents: dict[int, int] = {}
    seconds: dict[int, float] = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = stat.read_bytes().rpartition(b")")[2].split()
        except OSError:
            continue
        parents[int(stat.parent.name)] = int(fields[1])
        seconds[int(stat.parent.name)] = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    family = {os.getpid()}
    while more := {pid for pid, parent in parents.items() if parent in family} - family:
        family |= more
    return sum(seconds[pid] for pid in family)


class _Jobs:
    """A producer and a worker with separate clients, as in two processes."""

    def __init__(self) -> None:
        self.producer: Any = None
        self._left, self._done = 0, trio.Event()

    async def handle(self, message: Message) -> None:
        self._left -= 1
        if not self._left:
            self._done.set()

    async def run(self, jobs: int, producers: int) -> float:
        """Put jobs one at a time from each producer, wait until they have run, and return CPU microseconds per job."""

        async def put() -> None:
            for _ in range(jobs // producers):
                await self.producer.put(_BODY)

        count = self._left = jobs // producers * producers
        self._done, began = trio.Event(), _cpu_seconds()
        async with trio.open_nursery() as nursery:
            for _ in range(producers):
                nursery.start_soon(put)
        await self._done.wait()
        return (_cpu_seconds() - began) / count * 1e6

    async def latency(self, pause: float, count: int) -> float:
        """Return the median milliseconds from a put on an idle channel to the start of its handler."""
        samples: list[float] = []
        for number in range(count):
            await trio.sleep(pause + number * 0.037 % 0.2)  # Varying the pause covers every phase of a poll.
            self._left, self._done, began = 1, trio.Event(), time.perf_counter()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.producer.put, _BODY)
                await self._done.wait()
                samples.append((time.perf_counter() - began) * 1e3)
        return statistics.median(samples)


@asynccontextmanager
async def _open_jobs(url: str) -> AsyncGenerator[_Jobs]:
    jobs = _Jobs()
    async with (
        open_system() as system,
        open_channels(url, system=system) as theirs,
        open_channels(url, system=system) as ours,
        ours.producer("jobs") as jobs.producer,
    ):
        worker = await system.supervise(one_for_one(), Child(ChannelWorker(theirs, "jobs", jobs.handle, concurrency=8)))
        await jobs.run(16, 1)
        yield jobs
        await worker.stop()


async def _growth(url: str, count: int) -> dict[str, object]:
    """Measure the size of the tables and their indexes after each tenth of the jobs."""
    sizes: list[int] = []
    costs: list[float] = []
    async with _open_jobs(url) as jobs:
        for _ in range(_STEPS):
            costs.append(await jobs.run(count // _STEPS, 16))
            sizes.append(round(int(sql(url, _SIZE)[0][0]) / 1e6))
            _command.progress(f"growth: {sizes[-1]} MB")
    return {"jobs": count, "megabytes": sizes, "cpu_us_per_job_16_producers": round(statistics.median(costs))}


async def _snapshot(url: str, count: int) -> dict[str, object]:
    """Measure each tenth of the jobs while another session holds a snapshot and table locks, as `pg_dump` does."""
    async with _open_jobs(url) as jobs:
        before = await jobs.run(count // _STEPS, 1)
        with psycopg.connect(url) as dump:
            dump.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            dump.execute("SELECT count(*) FROM tenure_log, tenure_store")
            costs = [round(await jobs.run(count // _STEPS, 1)) for _ in range(_STEPS)]
    return {"jobs": count, "cpu_us_per_job_before": round(before), "cpu_us_per_job": costs}


@dataclass
class _Touch(Request[None]):
    pass


class _Counter(Entity[_Touch, int]):
    @handles(_Touch)
    def touch(self, msg: _Touch) -> None:
        self.state += 1


async def _idle(url: str, seconds: float) -> dict[str, object]:
    """Measure a process that has a claim, a producer, a worker and entities, and then the latency of a job."""
    jobs = _Jobs()
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        leases, system = await enter(open_leases(url)), await enter(open_system())
        await enter(leases.claim("leader"))
        kv = await enter(open_channels(leases.store, system=system))
        await enter(kv.producer("idle"))
        worker = await system.supervise(one_for_one(), Child(ChannelWorker(kv, "idle", jobs.handle)))
        await (await enter(open_entities(system, _Counter, store=url))).ref(_Counter, "one").ask(_Touch())
        await trio.sleep(min(seconds, 5))
        began = _cpu_seconds()
        await trio.sleep(seconds)
        percent = (_cpu_seconds() - began) / seconds * 100
        await worker.stop()
    async with _open_jobs(url) as jobs:
        busy, idle = await jobs.latency(0.01, math.ceil(seconds)), await jobs.latency(seconds / 12, 9)
    return {
        "percent_of_a_core": round(percent, 2),
        "latency_ms": round(busy, 1),
        "latency_ms_after_idle": round(idle, 1),
    }


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results."""
    parser = _command.parser("postgres", "Measure growth, snapshots and idle cost of channels on PostgreSQL.")
    parser.add_argument("--only", choices=("growth", "snapshot", "idle"), help="run one measurement")
    options = parser.parse_args(argv)
    scale = options.scale or (0.05 if options.quick else 1.0)
    logging.getLogger("tenure").setLevel(logging.ERROR)
    figures: dict[str, object] = {}
    with PostgresServer(parent=tempfile.gettempdir()) as server:
        if options.only in (None, "growth"):
            figures["growth"] = trio.run(_growth, server.create_database(), round(1_000_000 * scale))
        if options.only in (None, "snapshot"):
            figures["snapshot"] = trio.run(_snapshot, server.create_database(), round(50_000 * scale))
    if options.only in (None, "idle"):
        with PostgresServer(parent=tempfile.gettempdir()) as server:  # The first one would still be vacuuming.
            url = server.create_database()
            figures["idle"] = trio.run(_idle, url, 60 * scale)
            with server.pooler() as endpoint:
                figures["idle_pooled"] = trio.run(_idle, url.replace(server.endpoint, endpoint), 60 * scale)
    for name, figure in figures.items():
        print(f"{name:12}{figure}")
    if options.json is not None:
        _command.write({**figures, "quick": options.quick}, options.json)
    return 0


if __name__ == "__main__":
    sys.exit(main())
