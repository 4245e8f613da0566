"""`python -m tests.actors.testing.simulation [--seeds N] [--first N] [SCENARIO ...]`: run many seeds."""

import argparse
import sys
import time

from actors.testing import SimulationFailed, run_simulation

from ._scenarios import SCENARIOS

parser = argparse.ArgumentParser(description="Check Tenure's guarantees under simulated faults.")
parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS), help=", ".join(SCENARIOS))
parser.add_argument("--seeds", type=int, default=2000, help="seeds per scenario")
parser.add_argument("--first", type=int, default=0, help="the first seed")
parser.add_argument("--digests", action="store_true", help="print only each run's digest")
options = parser.parse_args()
failures = 0
for name in options.scenarios:
    began = time.process_time()
    try:
        for seed in range(options.first, options.first + options.seeds):
            (trace,) = run_simulation(SCENARIOS[name], seeds=[seed], check_replay=False, unread_failures=RuntimeError)
            if options.digests:
                print(trace.digest)
    except SimulationFailed as failure:
        failures += 1
        print(f"{name}: {failure}", *getattr(failure, "__notes__", ()), sep="\n", flush=True)
    else:
        print(f"{name}: {options.seeds} seeds passed in {time.process_time() - began:.1f} s of CPU", file=sys.stderr)
sys.exit(1 if failures else 0)
