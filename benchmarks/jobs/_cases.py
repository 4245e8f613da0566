"""The libraries, their stores, and the cases of the job benchmark."""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from functools import partial
from typing import Final

import attrs
import pytest

from benchmarks._common._harness import Case, CaseFailed
from benchmarks._environments import SCRIPTS, Peer, ensure_environment
from benchmarks.channels._servers import running
from benchmarks.jobs._workloads import Library, Workload
from tests._postgres import PostgresServer, sql

PEERS: Final = {
    "huey": Peer("huey", "huey_jobs.py", "huey>=3.5,<4"),
    "pgqueuer": Peer("pgqueuer", "pgqueuer_jobs.py", "pgqueuer[asyncpg]>=1.6,<2 uvloop"),
    "procrastinate": Peer("procrastinate", "procrastinate_jobs.py", "procrastinate>=3.10,<4 psycopg[binary] uvloop"),
    "dramatiq": Peer("dramatiq", "dramatiq_jobs.py", "dramatiq[redis]>=2.2,<3 hiredis"),
}
TENURE: Final = (sys.executable, str(SCRIPTS / "tenure_jobs.py"))

WORKLOADS: Final = {
    "1": Workload(),
    "16": Workload(tasks=16),
    "processes": Workload(processes=8),
    "backlog": Workload(tasks=16, is_backlog=True),
    "backlog_1": Workload(is_backlog=True),
    "latency": Workload(pause=0.4),
    "backlog_10k": Workload(tasks=16, is_backlog=True),
    "backlog_100k": Workload(tasks=16, is_backlog=True),
}

_PEER_JOBS: Final = {"1": 1500, "16": 1500, "processes": 1500, "backlog": 9000, "backlog_1": 3000, "latency": 9}
_TENURE_JOBS: Final = {**_PEER_JOBS, "16": 9000, "backlog_10k": 10_000, "backlog_100k": 100_000}
JOBS: Final = {
    "sqlite": _TENURE_JOBS,
    "huey": {**_PEER_JOBS, "backlog": 3000},
    "huey_1ms": {"latency": 9},
    "postgres": _TENURE_JOBS,
    "pgqueuer": _PEER_JOBS,
    "procrastinate": {**dict.fromkeys(_PEER_JOBS, 500), "latency": 9},
    "dramatiq": {**_PEER_JOBS, "backlog": 3000},
}
"""The number of jobs by library and workload. A peer that takes one job at a time gets a shorter backlog."""


def cases(stack: ExitStack, wanted: set[str], *, quick: bool, left_out: dict[str, str]) -> list[Case]:
    """Return the cases whose names are `wanted`. Their servers run until `stack` closes.

    If a peer or a server is unavailable, its cases are skipped and the reason goes into `left_out`.
    """
    libraries = _libraries(stack, {name.partition(".")[0] for name in wanted}, quick, left_out)
    return [
        Case(
            f"{name}.{workload}",
            workload.removesuffix("_10k").removesuffix("_100k"),
            jobs,
            partial(WORKLOADS[workload].run, library),
            optional=library.command != TENURE,
            fixed=True,
        )
        for name, library in libraries.items()
        for workload, jobs in JOBS[name].items()
        if f"{name}.{workload}" in wanted
    ]


def _libraries(stack: ExitStack, wanted: set[str], quick: bool, left_out: dict[str, str]) -> dict[str, Library]:
    commands: dict[str, list[str]] = {}
    for name, peer in PEERS.items():
        try:
            if quick and not peer.ready():
                raise CaseFailed("no environment yet; a run without --quick creates it")
            ensure_environment(peer)
            commands[name] = peer.command()
        except CaseFailed as failure:
            left_out[name] = str(failure)
    found = {"sqlite": Library(TENURE, _sqlite_file)}
    if "huey" in commands:
        found["huey"] = Library(commands["huey"], _sqlite_file)
        found["huey_1ms"] = attrs.evolve(found["huey"], env={**os.environ, "TENURE_BENCH_POLL": "0.001"})
    try:
        # Autovacuum would charge the cleanup of one case to another.
        server = stack.enter_context(PostgresServer(parent=tempfile.gettempdir(), autovacuum="off"))
    except pytest.skip.Exception as missing:
        left_out["postgres"] = str(missing)
    else:
        found["postgres"] = Library(TENURE, partial(_database, server), server.process_id)
        for name in commands.keys() & {"pgqueuer", "procrastinate"}:
            found[name] = attrs.evolve(found["postgres"], command=commands[name])
    if "dramatiq" in commands and "dramatiq" in wanted:
        try:
            redis = stack.enter_context(running("durable"))["durable"]
        except CaseFailed as failure:
            left_out["dramatiq"] = str(failure)
        else:
            found["dramatiq"] = Library(commands["dramatiq"], partial(nullcontext, redis.url), redis.pid)
    return {name: found[name] for name in JOBS if name in found}


@contextmanager
def _sqlite_file() -> Iterator[str]:
    with tempfile.TemporaryDirectory(prefix="tenure-jobs-") as folder:
        yield f"sqlite:{folder}/jobs.db"


@contextmanager
def _database(server: PostgresServer) -> Iterator[str]:
    url = server.create_database()
    yield url
    sql(server.url(), f"DROP DATABASE {url.rpartition('/')[2]} WITH (FORCE)")
