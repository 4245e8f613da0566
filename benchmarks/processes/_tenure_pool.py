"""Measure one load on a pool of `in_process` actors."""

import os
import sys
from typing import Any

import trio

from actors import Actor, Call, method, open_system
from actors.node import in_process
from benchmarks.processes._measurement import WORKERS, compute, limit_numpy_threads, read_clocks, report, value_for


class Worker(Actor[Call["Worker"]]):
    @method
    def echo(self, value: Any) -> Any:
        return value

    @method
    def compute(self, number: int) -> int:
        return compute(number)

    @method
    def get_pid(self) -> int:
        return os.getpid()


async def main(load: str, calls: int) -> None:
    async with open_system() as system:
        began = read_clocks([])
        pool = await system.pool(in_process(Worker), size=WORKERS)
        workers = [await member.ask(Worker.get_pid()) for member in pool.members]
        if load != "start":
            value = value_for(load)
            for count in (max(calls // 3, 2 * WORKERS), calls):  # The first pass warms up.
                began = read_clocks(workers)
                if load == "map":
                    assert await pool.map(Worker.compute, range(count)) == [*range(count)]
                    continue
                for _ in range(count):
                    await pool.ask(Worker.echo(value))
        report(began, workers)


if __name__ == "__main__":
    limit_numpy_threads()
    trio.run(main, sys.argv[1], int(sys.argv[2]))
