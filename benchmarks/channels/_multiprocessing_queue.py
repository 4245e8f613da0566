"""The `multiprocessing.Queue` baseline, with one process per producer and consumer.

It runs as a separate worker so that the forked processes stay small.
"""

import platform
from functools import partial
from multiprocessing import get_context
from multiprocessing.queues import Queue
from multiprocessing.synchronize import Barrier

from benchmarks._peers._worker import Stopwatch, main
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


def flow(watch: Stopwatch, n: int, size: int, producers: int, consumers: int) -> int:
    """Transfer `n` messages without acknowledgments. A None sentinel stops each consumer."""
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
