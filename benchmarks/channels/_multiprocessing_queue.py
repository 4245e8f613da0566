"""`python -m benchmarks.channels._multiprocessing_queue`: `multiprocessing.Queue`, with a process for each producer and
consumer.

`benchmarks.channels` runs it in a process of its own, from which small ones are forked.
"""

from __future__ import annotations

import platform
from functools import partial
from multiprocessing import get_context
from multiprocessing.queues import Queue
from multiprocessing.synchronize import Barrier

from benchmarks._peers._worker import Watch, main
from benchmarks.channels._sizes import SHAPES, SIZES

_processes = get_context("fork")


def _put(queue: Queue[bytes | None], start: Barrier, size: int, n: int) -> None:
    body = b"x" * size
    start.wait()
    for _ in range(n):
        queue.put(body)


def _take(queue: Queue[bytes | None], start: Barrier) -> None:
    start.wait()
    while queue.get() is not None:
        pass


def flow(watch: Watch, n: int, size: int, producers: int, consumers: int) -> int:
    """It has no acknowledgements; a consumer ends at its None."""
    queue: Queue[bytes | None] = _processes.Queue(256)
    start = _processes.Barrier(producers + consumers + 1)
    each = max(1, n // producers)
    puts = [_processes.Process(target=_put, args=(queue, start, size, each)) for _ in range(producers)]
    takes = [_processes.Process(target=_take, args=(queue, start)) for _ in range(consumers)]
    for process in [*puts, *takes]:
        process.start()
    start.wait()
    with watch:
        for process in puts:
            process.join()
        for _ in takes:
            queue.put(None)
        for process in takes:
            process.join()
    return each * producers


if __name__ == "__main__":
    main(
        platform.python_version(),
        {
            f"{shape}.{label}": partial(flow, size=size, producers=producers, consumers=consumers)
            for shape, (producers, consumers) in SHAPES.items()
            for label, size in SIZES.items()
        },
        cpu=False,
    )
