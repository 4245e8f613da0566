"""The workloads and transports of the link benchmarks."""

import functools
import os
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Final

from benchmarks._common._harness import Case, CaseFailed
from benchmarks._common._processes import ROOT, Worker
from benchmarks._environments import SCRIPTS, Peer, ensure_environment

LOADS: Final[Mapping[str, int]] = {
    "ask_1": 2_000,
    "ask_16": 3_200,
    "ask_256": 15_360,
    "oneway_100B": 10_000,
    "oneway_1M": 50,
    "ask_alone": 1_000,
    "ask_beside_1M": 400,
}
"""Message counts for the workloads in `_peers/_link.py`."""

PEERS: Final = (
    Peer("xoscar", "xoscar_link.py", "xoscar>=0.13.2,<0.14"),  # shares the actor benchmark's environment
    Peer("grpc", "grpc_link.py", "grpcio>=1.78,<2"),
)


def cases(stack: ExitStack, *, quick: bool, left_out: dict[str, str]) -> list[Case]:
    """Return a case for each workload and transport. Their processes run until `stack` closes.

    With `quick`, peers without an environment are skipped, and the reason goes into `left_out`.
    """
    made = [
        *_cases(stack, "tenure", _local_worker("tenure_link.py")),
        *_cases(stack, "tcp", _local_worker("tcp_link.py")),
        *_cases(stack, "tcp_tasks", _local_worker("tcp_link.py", TENURE_BENCH_TASKS="1")),
        *_cases(stack, "websocket", _local_worker("trio_websocket_link.py")),
    ]
    for peer in PEERS:
        try:
            if quick and not peer.ready():
                raise CaseFailed("no environment yet; a run without --quick creates it")
            ensure_environment(peer)
        except CaseFailed as failure:
            left_out[peer.name] = str(failure)
        else:
            made += _cases(stack, peer.name, Worker(peer.command()))
    return made


def _local_worker(script: str, **variables: str) -> Worker:
    """Return a worker for a script that runs in the current environment."""
    path = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))
    return Worker([sys.executable, "-B", str(SCRIPTS / script)], env={**os.environ, "PYTHONPATH": path, **variables})


def _cases(stack: ExitStack, name: str, worker: Worker) -> list[Case]:
    stack.enter_context(worker)
    return [
        Case(f"{name}.{load}", load, n, functools.partial(worker.run, load), optional=True) for load, n in LOADS.items()
    ]
