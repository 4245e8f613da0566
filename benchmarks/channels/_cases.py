"""The cases with servers: which messages, by whom, and how many of them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Final

from benchmarks._common._harness import Case
from benchmarks.channels._jetstream import JetStream
from benchmarks.channels._servers import Servers
from benchmarks.channels._sizes import SHAPES, SIZES
from benchmarks.channels._traffic import Crew, Traffic
from benchmarks.leases._server import child

BATCHES: Final = (1, 10, 100)
HEADLINES: Final = (("100B", 10), ("1K", 10), ("1K", 100), ("1M", 10))
"""What a quick run has: what the figures are made of."""
ALONE: Final[Mapping[str, object]] = {"calls": 1, "pause": 0.005}
"""One message at a time, with pauses: how long it takes if nothing is in its way."""

VIDEO: Final = 16 * 3 * 224 * 224 * 2
"""Bytes of 16 frames of 224 by 224 pixels, in three colours of two bytes each: 4.8 MB."""
FRAMES: Final = 7 * 1024**2

FLEET: Final = 160
"""Producers that put at the same time."""

_MOST_BYTES: Final = 16 * 1024**2  # of a batch
_IN_A_RUN: Final[Mapping[str, Mapping[int, int]]] = {  # so many that a run takes about a second
    "100B": {1: 2_000, 10: 8_000, 100: 24_000},
    "1K": {1: 2_000, 10: 4_000, 100: 8_000},
    "64K": {1: 400, 10: 640, 100: 800},
    "1M": {1: 80, 10: 160},
}


def queue_cases(stack: ExitStack) -> list[Case]:
    """`multiprocessing.Queue`, in the families of the embedded channels."""
    worker = stack.enter_context(child("channels._multiprocessing_queue"))
    return [
        Case(f"queue.{shape}.{size}", f"{shape}.{size}", 100 if size == "1M" else 5_000, partial(worker.run, name))
        for shape in SHAPES
        for size in SIZES
        for name in [f"{shape}.{size}"]
    ]


def server_cases(
    servers: Servers, crew: Crew, other: JetStream | None, *, quick: bool, scale: float = 1.0
) -> list[Case]:
    """One producer and one consumer, eight batches under way; ours, and the streams of a Redis and of NATS. All say to
    have a message when it is on the disk."""
    engines = {
        "etcd": (partial(Traffic, "channels", (servers.etcd, servers.durable)), crew),
        "streams": (partial(Traffic, "streams", (servers.durable,)), crew),
    }
    if other is not None:
        engines["jetstream"] = (partial(Traffic, "", (other.server,)), other.crew)
    found: list[Case] = []
    for size, batch in HEADLINES if quick else _all_batches():
        n, family = _IN_A_RUN[size][batch] * scale, f"{size}.b{batch}"
        found += [
            traffic(SIZES[size], batch).case(those, f"{name}.{family}", family, n)
            for name, (traffic, those) in engines.items()
        ]
    for size in ("100B", "1M"):
        found += [
            traffic(SIZES[size], more=ALONE).case(those, f"{name}.{size}.alone", f"{size}.alone", 100 * scale)
            for name, (traffic, those) in engines.items()
        ]
    in_memory = Traffic("channels", (servers.etcd, servers.redis), SIZES["1M"], 10)
    return [*found, in_memory.case(crew, "memory.1M.b10", "1M.b10", _IN_A_RUN["1M"][10] * scale)]


def _all_batches() -> Iterator[tuple[str, int]]:
    for size, counts in _IN_A_RUN.items():
        for batch in BATCHES:
            if batch in counts and SIZES[size] * batch <= _MOST_BYTES:
                yield size, batch


def large_cases(servers: Servers, crew: Crew, *, quick: bool, scale: float = 1.0) -> list[Case]:
    """7 MiB by eight producers to some consumers; 4.8 MB by sixteen to one that takes up to 256 at a time. The payloads
    are in the memory of a Redis; as bytes, and as arrays."""
    urls = (servers.etcd, servers.redis)
    found: list[Case] = []
    for arrays in (False, True):
        kind, more = "arrays" if arrays else "bytes", {"arrays": arrays, "calls": 1, "capacity": 512}
        for consumers in (1,) if quick else (1, 2, 4, 8):
            processes = (2, min(2, consumers))
            traffic = Traffic("channels", urls, FRAMES, 1, 8, consumers, processes, more)
            found.append(traffic.case(crew, f"memory.7M.{consumers}.{kind}", "7M", 48 * scale))
        if not quick:
            traffic = Traffic("channels", urls, VIDEO, 1, 16, 1, (2, 1), {**more, "most": 256})
            found.append(traffic.case(crew, f"memory.4.8MB.{kind}", "4.8MB", 256 * scale))
    return found


def fleet(servers: Servers, crew: Crew, producers: int, seconds: float) -> Case:
    """Many producers in four processes and 8 consumers in two, 256 bytes, for some seconds."""
    traffic = Traffic("channels", (servers.etcd, servers.redis), 256, 1, producers, 8, (4, 2), {"calls": 1})
    return Case("fleet", "fleet", 1, lambda _: traffic.run(crew, seconds=seconds), optional=True, fixed=True)


def sizes_of(names: Sequence[str]) -> dict[str, int]:
    """The bytes of a message of each case with servers."""
    known = {**SIZES, "7M": FRAMES, "4": VIDEO}
    return {name: known[label] for name in names for label in name.split(".")[1:2] if label in known}
