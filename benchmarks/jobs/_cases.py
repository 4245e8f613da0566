"""The libraries, their stores, and the cases of the job benchmark."""

import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Final

import attrs
import pytest

from benchmarks._common import _command
from benchmarks._common._harness import Case, CaseFailed, Sample
from benchmarks._common._processes import ROOT
from benchmarks._environments import SCRIPTS, Peer, ensure_environment
from benchmarks.channels._servers import running
from benchmarks.jobs import _operators, _scale, _transactions
from benchmarks.jobs._deployment import Library, Store
from benchmarks.jobs._workloads import Backlog, Stream, bulk, of_kind
from tests._postgres import PostgresServer, sql

PEERS: Final = {
    "huey": Peer("huey", "huey_jobs.py", "huey>=3.6,<4"),
    "pgqueuer": Peer("pgqueuer", "pgqueuer_jobs.py", "pgqueuer[asyncpg]>=2.5,<3 psycopg[binary] uvloop"),
    "procrastinate": Peer("procrastinate", "procrastinate_jobs.py", "procrastinate>=3.12,<4 psycopg[binary] uvloop"),
    "dramatiq": Peer("dramatiq", "dramatiq_jobs.py", "dramatiq[redis]>=2.2,<3 hiredis"),
}
TENURE: Final = (sys.executable, str(SCRIPTS / "tenure_jobs.py"))


@attrs.frozen
class Workload:
    """A function of a library and a size. The workloads of one `family` are compared, so they run consecutively.

    With `has_own_server`, PostgreSQL is started for it, with all default settings.
    """

    run: Callable[[Library, int], Sample]
    size: int
    family: str = ""
    has_own_server: bool = False


WORKLOADS: Final = {
    "1": Workload(Stream(), 1500),
    "16": Workload(Stream(tasks=16), 9000),
    "processes": Workload(Stream(processes=8), 1500),
    "sync": Workload(Stream(processes=8, role="sync"), 1500),
    "backlog": Workload(Backlog(16), 9000),
    "backlog_1": Workload(Backlog(1), 3000),
    "paced": Workload(Stream(pause=0.02, types=20), 200),
    "latency": Workload(Stream(pause=0.45), 9),
    "backlog_10k": Workload(Backlog(16), 10_000, "tenfold"),
    "backlog_100k": Workload(Backlog(16), 100_000, "tenfold"),
    **{
        f"behind_{obstacle}": Workload(partial(_scale.behind, obstacle), 100_000, "behind")
        for obstacle in ("nothing", "delayed", "unserved", "locked", "snapshot")
    },
    **{
        f"{kind}_behind_{obstacle}": Workload(partial(_scale.behind, obstacle, kind=kind), 50_000, f"{kind}_behind")
        for kind in ("one_lock", "limited")
        for obstacle in ("nothing", "snapshot")
    },
    **{kind: Workload(partial(bulk, kind), 30_000) for kind in ("bulk_unique", "bulk_unique_connection")},
    **{
        f"kind_{kind}": Workload(partial(of_kind, kind), 1500, "kind")
        for kind in ("plain", "unique", "lock", "one_lock", "def", "process")
    },
    **{
        f"{driver}_{row}": Workload(partial(_transactions.measure, driver, row == "job"), 1500, driver)
        for driver in _transactions.DRIVERS
        for row in ("job", "row")
    },
    "start_3": Workload(partial(_scale.start, 3), 3, "start"),
    "start_300": Workload(partial(_scale.start, 300), 3, "start"),
    "idle_300": Workload(partial(_scale.idle, 300), 20, has_own_server=True),
    "search": Workload(_operators.search, 100_000, "operate"),
    "operate_tenth": Workload(partial(_operators.operate, False), 100_000, "operate"),
    "operate": Workload(partial(_operators.operate, True), 1_000_000, "operate"),
    "million": Workload(_scale.growth, 1_000_000, has_own_server=True),
}
SMALLER: Final = {
    **{f"{peer}.16": 1500 for peer in PEERS},
    "huey.backlog": 3000,
    "dramatiq.backlog": 3000,
    **{f"procrastinate.{name}": 500 for name in ("1", "16", "processes", "sync", "backlog", "backlog_1")},
}
"""The numbers of jobs of peers that take one at a time, or that commit each enqueue separately."""


def cases(
    stack: ExitStack, wanted: set[str], *, scale: float, baseline: Path | None, quick: bool, left_out: dict[str, str]
) -> list[Case]:
    """Return the cases whose names are `wanted`, as `LIBRARY.WORKLOAD`. Their servers run until `stack` closes.

    If a peer or a server is unavailable, its cases are skipped and the reason goes into `left_out`.
    """
    libraries = _libraries(stack, {name.partition(".")[0] for name in wanted}, quick, left_out)
    for store in libraries.keys() & {"sqlite", "postgres"} if baseline else ():
        libraries[f"baseline_{store}"] = attrs.evolve(libraries[store], variables={"PYTHONPATH": str(baseline)})
    found: list[Case] = []
    for key, workload in WORKLOADS.items():
        for library_name, library in sorted(libraries.items()):
            if (name := f"{library_name}.{key}") in wanted:
                has_own_server = workload.has_own_server and library_name == "postgres"
                used = attrs.evolve(library, open_store=_own_server) if has_own_server else library
                family = ("sqlite" if library.open_store is _sqlite_file else "server") + (workload.family or key)
                size = max(1, round(SMALLER.get(name, workload.size) * scale))
                found.append(Case(name, family, size, partial(_run, name, workload, used), optional=True, fixed=True))
    return found


def _run(name: str, workload: Workload, library: Library, size: int) -> Sample:
    try:
        sample = workload.run(library, size)
    except CaseFailed as failure:
        _command.progress(f"  {name} failed: {failure}")
        raise
    cost = {"cpu_us": sample.cpu / sample.n * 1e6} if sample.cpu and sample.n > 1 else {}
    values = {"wall_s": sample.wall, **cost, **sample.extra}
    _command.progress(f"  {name}: {', '.join(f'{key} {value:.4g}' for key, value in values.items())}")
    return sample


def _libraries(stack: ExitStack, wanted: set[str], quick: bool, left_out: dict[str, str]) -> dict[str, Library]:
    commands: dict[str, list[str]] = {}
    for name, peer in PEERS.items():
        try:
            if any(each.startswith(name) for each in wanted):
                if quick and not peer.ready():
                    raise CaseFailed("no environment yet; a run without --quick creates it")
                ensure_environment(peer)
                commands[name] = peer.command()
        except CaseFailed as failure:
            left_out[name] = str(failure)
    this_checkout = {"PYTHONPATH": str(ROOT)}
    found = {"sqlite": Library(TENURE, _sqlite_file, this_checkout)}
    if "huey" in commands:
        found["huey"] = Library(commands["huey"], _sqlite_file)
        found["huey_1ms"] = Library(commands["huey"], _sqlite_file, {"TENURE_BENCH_POLL": "0.001"})
    try:
        # Autovacuum would charge the cleanup of one case to another.
        server = stack.enter_context(PostgresServer(parent=tempfile.gettempdir(), autovacuum="off"))
    except pytest.skip.Exception as missing:
        left_out["postgres"] = str(missing)
    else:
        found["postgres"] = Library(TENURE, partial(_database, server), this_checkout)
        for name in commands.keys() & {"pgqueuer", "procrastinate"}:
            found[name] = Library(commands[name], partial(_database, server))
    if "dramatiq" in commands:
        try:
            redis = stack.enter_context(running("durable"))["durable"]
        except CaseFailed as failure:
            left_out["dramatiq"] = str(failure)
        else:
            found["dramatiq"] = Library(commands["dramatiq"], partial(nullcontext, Store(redis.url, redis.pid)))
    return found


@contextmanager
def _sqlite_file() -> Iterator[Store]:
    with tempfile.TemporaryDirectory(prefix="tenure-jobs-") as folder:
        yield Store(f"sqlite:{folder}/jobs.db")


@contextmanager
def _database(server: PostgresServer) -> Iterator[Store]:
    url = server.create_database()
    try:
        yield Store(url, server.process_id)
    finally:
        sql(server.url(), f"DROP DATABASE {url.rpartition('/')[2]} WITH (FORCE)")


@contextmanager
def _own_server() -> Iterator[Store]:
    with PostgresServer(parent=tempfile.gettempdir()) as server:
        yield Store(server.create_database(), server.process_id)
