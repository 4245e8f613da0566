"""Channels on etcd and Redis against Redis Streams through redis-py with hiredis, by total CPU time.

On both sides a put returns after an fsync, and the consumer waits until its acks are fsynced before it fetches again.
"""

from typing import Final

from benchmarks._common._harness import CaseFailed, Results, interleave
from benchmarks._common._processes import Worker
from benchmarks._common._results import Figure
from benchmarks._environments import Peer, ensure_environment
from benchmarks.channels._servers import Servers
from benchmarks.channels._traffic import Traffic, WorkerPool

PEER: Final = Peer("hiredis", "hiredis_peer.py", "redis>=8.2,<9 hiredis>=3.5,<4")

FIGURE: Final = Figure(
    "streams_hiredis_cpu",
    "1 KiB in batches of 10, confirmed acks / Redis Streams with hiredis",
    "etcd.1K.confirmed",
    "hiredis.1K.confirmed",
    1.0,
)

_MESSAGES: Final = 40_000  # many, because the servers' CPU time has a resolution of 10 ms


def measure(servers: Servers, pool: WorkerPool, rounds: int, scale: float, left_out: dict[str, str]) -> Results:
    """Run both cases. If redis-py cannot be installed, record why in `left_out` and measure only Tenure."""
    ours = Traffic("channels", (servers.etcd, servers.durable), 1024, 10, more={"flush": True})
    theirs = Traffic("", (servers.durable,), 1024, 10)
    family, count = "1K.confirmed", _MESSAGES * scale
    cases = [ours.case(pool, FIGURE.ours, family, count)]
    with WorkerPool(lambda: Worker(PEER.command())) as peers:
        try:
            ensure_environment(PEER)  # also with --quick, because it takes only seconds
        except CaseFailed as failure:
            left_out["hiredis"] = str(failure)
        else:
            cases.append(theirs.case(peers, FIGURE.theirs, family, count))
        return interleave(cases, rounds)
