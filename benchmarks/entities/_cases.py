"""The databases, worker processes and cases of the entity benchmarks."""

import os
import sys
import tempfile
from collections.abc import Collection
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from benchmarks._common._harness import Case, CaseFailed, Sample
from benchmarks._common._processes import ROOT, Worker
from benchmarks._environments import SCRIPTS, Peer, ensure_environment
from benchmarks._peers._counter import WORKFLOWS, WORKLOADS, Workload
from tests._postgres import PostgresServer

CASTY: Final = Peer("casty", "casty_entities.py", "casty>=0.30.2,<0.31 uvloop", environment="casty_uvloop")
TENURE: Final = (sys.executable, str(SCRIPTS / "tenure_entities.py"))
TENURE_WORKFLOWS: Final = (sys.executable, str(SCRIPTS / "tenure_workflows.py"))


def throughput_cases(
    stack: ExitStack, names: Collection[str], *, quick: bool, baseline: Path | None, left_out: dict[str, str]
) -> list[Case]:
    """Return the cases with these names, each of which is `library.workload`. Their processes run until `stack` closes.

    If casty or PostgreSQL is unavailable, its cases are skipped and the reason goes into `left_out`.
    """
    variables = {**os.environ}
    if any(workload.postgres and f"tenure.{name}" in names for name, workload in (WORKLOADS | WORKFLOWS).items()):
        variables |= _start_postgres(stack, left_out)
    scripts = [("tenure", TENURE, variables, WORKLOADS), ("tenure", TENURE_WORKFLOWS, variables, WORKFLOWS)]
    if baseline is not None:
        scripts += [("baseline", script, variables | _checkout(baseline), each) for _, script, _, each in scripts]
    if any(name.startswith("casty.") for name in names):
        try:
            if quick and not CASTY.ready():
                raise CaseFailed("no environment yet; a run without --quick creates it")
            ensure_environment(CASTY)
        except CaseFailed as failure:
            left_out["casty"] = str(failure)
        else:
            scripts.append(("casty", tuple(CASTY.command()), variables, WORKLOADS))
    cases: list[Case] = []
    for library, command, environment, workloads in scripts:
        worker = stack.enter_context(Worker(command, env=environment))
        for name, workload in workloads.items():
            if f"{library}.{name}" in names and not (workload.postgres and "postgres" in left_out):
                count, run = _request_count(library, name, workload), partial(worker.run, name, within=300)
                cases.append(Case(f"{library}.{name}", name.removesuffix("_ids"), count, run, library == "casty"))
    return cases


def latency_cases(
    stack: ExitStack, names: Collection[str], baseline: Path | None, left_out: dict[str, str]
) -> list[Case]:
    """Return the cases of `_latency` among `names`, each of which is `latency.case` or `baseline_latency.case`."""
    wanted = sorted(name.partition(".")[::2] for name in names if "latency." in name)
    variables = {**os.environ, "PYTHONSAFEPATH": "1"}  # The current directory must not hide the baseline.
    if any(name.startswith("postgres") for _, name in wanted):
        variables |= _start_postgres(stack, left_out)
    command = sys.executable, "-m", "benchmarks.entities._latency"
    workers = {
        prefix: stack.enter_context(Worker(command, env=variables | _checkout(folder)))
        for prefix, folder in (("latency", ROOT), ("baseline_latency", baseline))
        if folder is not None
    }
    return [
        Case(f"{prefix}.{name}", name.partition("_")[0], 40, partial(workers[prefix].run, name, within=300))
        for prefix, name in wanted
        if not (name.startswith("postgres") and "postgres" in left_out)
    ]


def _checkout(folder: Path) -> dict[str, str]:
    """Return the environment variables with which a process imports Tenure from `folder`."""
    return {"PYTHONPATH": os.pathsep.join([str(folder), str(ROOT)])}


def run_fresh(case: str, keys: int) -> Sample:
    """Run a case that writes `keys` new keys in a fresh process."""
    with Worker(TENURE) as worker:
        return worker.run(case, keys, within=3600)


def _request_count(library: str, name: str, workload: Workload) -> int:
    """Return a number of requests or steps that takes a few seconds at most."""
    if name in WORKFLOWS:
        return 400 if workload.keys == 1 else 8_000
    if library == "casty" and workload.reads:
        return 25_600
    if workload.callers == 1:
        return 2_000
    return 5_120 if library == "casty" else 25_600


def _start_postgres(stack: ExitStack, left_out: dict[str, str]) -> dict[str, str]:
    """Start a server with default durability, and return the environment variables that the workers need."""
    try:
        # Autovacuum would charge the cleanup of one case to another.
        server = stack.enter_context(PostgresServer(parent=tempfile.gettempdir(), autovacuum="off"))
    except pytest.skip.Exception as missing:
        left_out["postgres"] = str(missing)
        return {}
    return {"TENURE_BENCH_POSTGRES": server.create_database(), "TENURE_BENCH_POSTGRES_PID": str(server.process_id)}
