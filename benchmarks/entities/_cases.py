"""The databases, worker processes and cases of the entity benchmarks."""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Collection
from contextlib import ExitStack
from functools import partial
from typing import Final

import pytest

from benchmarks._common._harness import Case, CaseFailed, Sample
from benchmarks._common._processes import ROOT, Worker
from benchmarks._environments import SCRIPTS, Peer, ensure_environment
from benchmarks._peers._counter import WORKLOADS, Workload
from tests._postgres import PostgresServer

CASTY: Final = Peer("casty", "casty_entities.py", "casty>=0.30.2,<0.31 uvloop", (3, 12), environment="casty_uvloop")
TENURE: Final = (sys.executable, str(SCRIPTS / "tenure_entities.py"))


def throughput_cases(stack: ExitStack, names: Collection[str], *, quick: bool, left_out: dict[str, str]) -> list[Case]:
    """Return the cases with these names, each of which is `library.workload`. Their processes run until `stack` closes.

    If casty or PostgreSQL is unavailable, its cases are skipped and the reason goes into `left_out`.
    """
    variables = {**os.environ}
    if any(workload.postgres and f"tenure.{name}" in names for name, workload in WORKLOADS.items()):
        variables |= _start_postgres(stack, left_out)
    workers = {"tenure": stack.enter_context(Worker(TENURE, env=variables))}
    try:
        if quick and not CASTY.ready():
            raise CaseFailed("no environment yet; a run without --quick creates it")
        ensure_environment(CASTY)
    except CaseFailed as failure:
        left_out["casty"] = str(failure)
    else:
        workers["casty"] = stack.enter_context(Worker(CASTY.command(), env=variables))
    return [
        Case(
            f"{library}.{name}",
            name.removesuffix("_ids"),
            _request_count(library, workload),
            partial(worker.run, name, within=300),
            optional=library == "casty",
        )
        for library, worker in workers.items()
        for name, workload in WORKLOADS.items()
        if f"{library}.{name}" in names and not (workload.postgres and "postgres" in left_out)
    ]


def latency_cases(stack: ExitStack, names: Collection[str], left_out: dict[str, str]) -> list[Case]:
    """Return the cases of `_latency` among `names`, each of which is `latency.case`."""
    wanted = sorted(name.removeprefix("latency.") for name in names if name.startswith("latency."))
    variables = {**os.environ, "PYTHONPATH": str(ROOT)}
    if any(name.startswith("postgres") for name in wanted):
        variables |= _start_postgres(stack, left_out)
    worker = stack.enter_context(Worker((sys.executable, "-m", "benchmarks.entities._latency"), env=variables))
    return [
        Case(f"latency.{name}", name.partition("_")[0], 40, partial(worker.run, name, within=300))
        for name in wanted
        if not (name.startswith("postgres") and "postgres" in left_out)
    ]


def run_fresh(case: str, keys: int) -> Sample:
    """Run a case that writes `keys` new keys in a fresh process."""
    with Worker(TENURE) as worker:
        return worker.run(case, keys, within=3600)


def _request_count(library: str, workload: Workload) -> int:
    """Return a number of requests that takes a few seconds at most."""
    if library == "casty" and workload.reads:
        return 25_600
    if workload.callers == 1:
        return 2_000
    return 25_600 if library == "tenure" else 5_120


def _start_postgres(stack: ExitStack, left_out: dict[str, str]) -> dict[str, str]:
    """Start a server with default durability, and return the environment variables that the workers need."""
    try:
        # Autovacuum would charge the cleanup of one case to another.
        server = stack.enter_context(PostgresServer(parent=tempfile.gettempdir(), autovacuum="off"))
    except pytest.skip.Exception as missing:
        left_out["postgres"] = str(missing)
        return {}
    return {"TENURE_BENCH_POSTGRES": server.create_database(), "TENURE_BENCH_POSTGRES_PID": str(server.process_id)}
