"""Run the channel model or the worker model over a range of seeds, or replay one seed with a trace."""

import argparse
import faulthandler
import random
import signal
import sys
import traceback
from collections import Counter
from functools import partial

from tests._postgres import PostgresServer

from ._postgres import PostgresSimulation
from ._simulation import Scenario, Simulation
from ._worker_simulation import WorkerScenario, WorkerSimulation

CPU_SECONDS_PER_SEED = 30


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.actors.mq.model", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="first seed (default: random)")
    parser.add_argument("--count", type=int, default=1, help="number of consecutive seeds (default: 1)")
    parser.add_argument("--trace", action="store_true", help="print every operation, delivery and injected error")
    parser.add_argument("--workers", action="store_true", help="run the worker model instead of the channel model")
    parser.add_argument("--postgres", action="store_true", help="run the channel model on a real PostgreSQL server")
    options = parser.parse_args()
    if options.postgres:
        with PostgresServer() as server:
            return run_seeds(options, partial(PostgresSimulation, server=server), Scenario)
    return run_seeds(options, *((WorkerSimulation, WorkerScenario) if options.workers else (Simulation, Scenario)))


def run_seeds(options, model, scenario):
    counts, failed = Counter(), []
    # A busy loop stops virtual time, so only a CPU limit can detect it.
    faulthandler.register(signal.SIGVTALRM, chain=True)
    for seed in range(options.seed, options.seed + options.count):
        print(f"seed {seed}", end="\r", file=sys.stderr, flush=True)
        signal.setitimer(signal.ITIMER_VIRTUAL, CPU_SECONDS_PER_SEED)
        simulation = model(scenario.from_seed(seed), trace=print if options.trace else None)
        try:
            simulation.run()
        except Exception:
            simulation.violations["unexpected exception"] = traceback.format_exc()
        counts += simulation.counts
        if simulation.violations:
            failed.append(seed)
            print(simulation.scenario)
        for kind, example in simulation.violations.items():
            print(f"seed {seed}: {kind} {example}", flush=True)
    for name, number in sorted(counts.items()):
        print(f"    {name:50} {number:8}")
    print(f"{options.count} seeds from {options.seed}, failed: {failed or 'none'}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
