"""Multiprocess channel cases: message sizes, batch sizes and counts."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Final

from benchmarks._common._harness import Case
from benchmarks.channels._jetstream import JetStream
from benchmarks.channels._servers import Servers
from benchmarks.channels._sizes import SHAPES, SIZES
from benchmarks.channels._traffic import Traffic, WorkerPool
from benchmarks.leases._server import child

BATCHES: Final = (1, 10, 100)
HEADLINES: Final = (("100B", 10), ("1K", 10), ("1K", 100), ("1M", 10))
"""The (size, batch) pairs behind the headline figures. `--quick` runs only these."""
UNLOADED: Final[Mapping[str, object]] = {"calls": 1, "pause": 0.005}
"""Settings for unloaded latency: one message at a time, with pauses."""

VIDEO: Final = 16 * 3 * 224 * 224 * 2
"""Size of 16 RGB frames of 224 x 224 pixels at two bytes per channel (4.8 MB)."""
FRAMES: Final = 7 * 1024**2

FLEET: Final = 160
"""Concurrent producers in the fleet case."""

_MAX_BATCH_BYTES: Final = 16 * 1024**2
_MESSAGES_PER_RUN: Final[Mapping[str, Mapping[int, int]]] = {  # about one second each
    "100B": {1: 2_000, 10: 8_000, 100: 24_000},
    "1K": {1: 2_000, 10: 4_000, 100: 8_000},
    "64K": {1: 400, 10: 640, 100: 800},
    "1M": {1: 80, 10: 160},
}


def queue_cases(stack: ExitStack) -> list[Case]:
    """Return the `multiprocessing.Queue` baselines for the embedded cases."""
    worker = stack.enter_context(child("channels._multiprocessing_queue"))
    return [
        Case(f"queue.{shape}.{size}", f"{shape}.{size}", 100 if size == "1M" else 5_000, partial(worker.run, name))
        for shape in SHAPES
        for size in SIZES
        for name in [f"{shape}.{size}"]
    ]


def server_cases(
    servers: Servers, pool: WorkerPool, other: JetStream | None, *, quick: bool, scale: float = 1.0
) -> list[Case]:
    """Return cases for Tenure, Redis Streams and JetStream, all of which fsync before confirming a put.

    Each has one producer with eight batches in flight, and one consumer.
    """
    engines = {
        "etcd": (partial(Traffic, "channels", (servers.etcd, servers.durable)), pool),
        "streams": (partial(Traffic, "streams", (servers.durable,)), pool),
    }
    if other is not None:
        engines["jetstream"] = (partial(Traffic, "", (other.server,)), other.pool)
    found: list[Case] = []
    for size, batch in HEADLINES if quick else _all_batches():
        n, family = _MESSAGES_PER_RUN[size][batch] * scale, f"{size}.b{batch}"
        found += [
            traffic(SIZES[size], batch).case(workers, f"{name}.{family}", family, n)
            for name, (traffic, workers) in engines.items()
        ]
    for size in ("100B", "1M"):
        found += [
            traffic(SIZES[size], more=UNLOADED).case(workers, f"{name}.{size}.alone", f"{size}.alone", 100 * scale)
            for name, (traffic, workers) in engines.items()
        ]
    in_memory = Traffic("channels", (servers.etcd, servers.redis), SIZES["1M"], 10)
    return [*found, in_memory.case(pool, "memory.1M.b10", "1M.b10", _MESSAGES_PER_RUN["1M"][10] * scale)]


def _all_batches() -> Iterator[tuple[str, int]]:
    for size, counts in _MESSAGES_PER_RUN.items():
        for batch in BATCHES:
            if batch in counts and SIZES[size] * batch <= _MAX_BATCH_BYTES:
                yield size, batch


def large_cases(servers: Servers, pool: WorkerPool, *, quick: bool, scale: float = 1.0) -> list[Case]:
    """Return cases with large byte and array payloads in a non-persistent Redis.

    Eight producers send 7 MiB messages; sixteen send 4.8 MB messages to a consumer that fetches up to 256 at a time.
    """
    urls = (servers.etcd, servers.redis)
    found: list[Case] = []
    for arrays in (False, True):
        kind, more = "arrays" if arrays else "bytes", {"arrays": arrays, "calls": 1, "capacity": 512}
        for consumers in (1,) if quick else (1, 2, 4, 8):
            processes = (2, min(2, consumers))
            traffic = Traffic("channels", urls, FRAMES, 1, 8, consumers, processes, more)
            found.append(traffic.case(pool, f"memory.7M.{consumers}.{kind}", "7M", 48 * scale))
        if not quick:
            traffic = Traffic("channels", urls, VIDEO, 1, 16, 1, (2, 1), {**more, "most": 256})
            found.append(traffic.case(pool, f"memory.4.8MB.{kind}", "4.8MB", 256 * scale))
    return found


def fleet(servers: Servers, pool: WorkerPool, producers: int, seconds: float) -> Case:
    """Return a timed case with 256-byte messages, producers in four processes and eight consumers in two."""
    traffic = Traffic("channels", (servers.etcd, servers.redis), 256, 1, producers, 8, (4, 2), {"calls": 1})
    return Case("fleet", "fleet", 1, lambda _: traffic.run(pool, seconds=seconds), optional=True, fixed=True)


def sizes_of(names: Sequence[str]) -> dict[str, int]:
    """Map case names to their message size in bytes."""
    known = {**SIZES, "7M": FRAMES, "4": VIDEO}
    return {name: known[label] for name in names for label in name.split(".")[1:2] if label in known}
