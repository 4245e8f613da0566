"""`python -m benchmarks.simulation [--quick] [--json FILE]`: simulation speed and replay across processes.

Three cluster nodes with default settings share a channel that carries one message per second. See `README.md`.
"""

import argparse
import math
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Sequence
from functools import partial

import trio

from actors import ActorError, one_for_one, open_system
from actors.mq import MPMC, open_channels
from actors.node import Cluster, Node, NodeSettings
from actors.testing import Simulation, run_simulation
from benchmarks._common import _command
from leases import Leases, StoreError, open_store


async def _node(name: str, delivered: list[str]) -> None:
    async with open_store("etcd://store:2379") as store, open_system() as system:
        node = Node(NodeSettings(name, listen=[f"tcp://{name}:7000"], token=b"x" * 16, insecure=True))
        await system.supervise(one_for_one(), *Cluster(node, Leases(store)).children())
        async with open_channels(store, system=system) as kv:
            if name == "a":
                async with kv.producer("orders", kind=MPMC) as producer:
                    while True:
                        await producer.put(b"order")
                        await trio.sleep_until(math.floor(trio.current_time()) + 1)
            async with kv.consumer("orders", kind=MPMC) as consumer:
                async for message in consumer:
                    delivered.append(message.id)
                    await message.ack()


async def _cluster(simulation: Simulation, *, seconds: float, faults: bool) -> None:
    delivered: list[str] = []
    for name in "abc":
        await simulation.start_host(name, _node, name, delivered, restart_on=(StoreError, ActorError))
    if faults:
        await simulation.inject_faults(seconds)
        simulation.log(" ".join(delivered))
    else:
        await trio.sleep(seconds)
        assert len(delivered) >= seconds - 2, "the channel must carry one message per second"


def _speed(seed: int, seconds: float) -> float:
    began = time.process_time()
    run_simulation(partial(_cluster, seconds=seconds, faults=False), seeds=[seed], check_replay=False)
    return seconds / (time.process_time() - began)


def _traces(seeds: int, hash_seed: int) -> list[bytes]:
    command = [sys.executable, "-m", "benchmarks.simulation", "--traces", str(seeds)]
    return subprocess.check_output(command, env={**os.environ, "PYTHONHASHSEED": str(hash_seed)}).splitlines()


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    parser = _command.parser("simulation", "Measure simulation speed and replay.")
    parser.add_argument("--traces", type=int, help=argparse.SUPPRESS)
    options = parser.parse_args(argv)
    if options.traces:
        test = partial(_cluster, seconds=60, faults=True)
        for trace in run_simulation(test, seeds=options.traces, check_replay=False):
            print(trace.digest, trace.timeline)
        return 0
    rounds, scale = _command.size(options)
    _speed(0, 1)  # Exclude import time.
    speed = statistics.median(_speed(seed, 800 * scale) for seed in range(rounds))
    seeds = math.ceil(40 * scale)
    identical = sum(one == other for one, other in zip(_traces(seeds, 1), _traces(seeds, 2), strict=True)) / seeds
    print(f"virtual_per_cpu_second  {speed:6.0f}  target >= 200  (median of {rounds} runs)")
    print(f"replay_identical        {identical:6.2f}  target 1       ({seeds} seeds with faults, in two processes)")
    if options.json is not None:
        figures = {"virtual_per_cpu_second": speed, "replay_identical": identical}
        _command.write({**figures, "quick": options.quick, "rounds": rounds, "seeds": seeds}, options.json)
    return 0


if __name__ == "__main__":
    sys.exit(main())
