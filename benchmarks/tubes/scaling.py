"""CPU time per job of each tube command at growing backlogs: `python -m benchmarks.tubes.scaling [JOBS ...]`.

Runs in process on the sans-I/O job store. Exits with status 1 if a cost per job grows more than fourfold.
"""

import sys
import time
from collections.abc import Callable, Iterator

from actors.tubes._datadir._ids import IdSequences
from actors.tubes._job_store._executor import CommandExecutor
from actors.tubes._job_store._large_kick import LargeKick
from actors.tubes._job_store._store import TubeStore
from actors.tubes._job_store._tube import ClientState
from transport import _beanstalk as commands


def steps(jobs: int) -> Iterator[str]:
    """Take `jobs` jobs through every state, and yield the name of each step after it."""
    store, client = TubeStore(IdSequences()), ClientState(None)
    executor = CommandExecutor(store)

    def run(*batch: commands.Command) -> None:
        assert executor.execute(client, batch)[-1] not in (b"NOT_FOUND\r\n", b"KICKED 0\r\n")

    def kick_all() -> None:
        kick = LargeKick(store, store.tubes[b"t"], jobs)
        while kick.remaining:
            kick.step()

    def each(name: str, batch: Callable[[int], list[commands.Command]]) -> str:
        for job in range(1, jobs + 1):
            run(*batch(job))
        return name

    run(commands.Use(b"t"), commands.Watch(b"t"))
    yield each("put", lambda _: [commands.Put(0, 10, 60, b"x")])
    kick_all()
    yield "kick (delayed)"
    yield each(
        "peek, stats-job, stats-tube", lambda n: [commands.Peek(n), commands.StatsJob(n), commands.StatsTube(b"t")]
    )
    yield each("pause-tube", lambda n: [commands.PauseTube(b"t", (jobs - n) % 2)])
    yield each("peek-ready, reserve", lambda _: [commands.PeekReady(), commands.Reserve()])
    yield each("touch, bury", lambda n: [commands.Touch(n), commands.Bury(n, 0)])
    kick_all()
    yield "kick (buried)"
    yield each("reserve, release", lambda n: [commands.Reserve(), commands.Release(n, 0, 10)])
    yield each("peek-delayed, kick-job", lambda n: [commands.PeekDelayed(), commands.KickJob(n)])
    yield each("reserve-job", lambda n: [commands.ReserveJob(n)])
    store.advance(100)
    yield "time to run expires"
    yield each("reserve-with-timeout", lambda _: [commands.ReserveWithTimeout(0)])
    store.leave(client)
    yield "disconnect"
    client = ClientState(None)
    run(commands.Use(b"t"), commands.Watch(b"t"))
    yield each("reserve, bury", lambda n: [commands.Reserve(), commands.Bury(n, 0)])
    yield each("peek-buried, delete", lambda n: [commands.PeekBuried(), commands.Delete(n)])


def main(sizes: list[int]) -> int:
    """Print microseconds per job for each size, and return the exit status."""
    costs: dict[str, list[float]] = {}
    for jobs in sizes:
        start = time.process_time()
        for name in steps(jobs):
            costs.setdefault(name, []).append((time.process_time() - start) / jobs * 1e6)
            start = time.process_time()
    print(f"{'microseconds per job':30}", *(f"{jobs:>10,}" for jobs in sizes))
    for name, row in costs.items():
        print(f"{name:30}", *(f"{cost:10.2f}" for cost in row))
    return int(any(row[-1] > 4 * row[0] for row in costs.values()))


if __name__ == "__main__":
    sys.exit(main([int(jobs) for jobs in sys.argv[1:]] or [100_000, 1_000_000]))
