"""`python -m tests.actors.app.model [--entities] [--count N] [--first SEED]`: run the model for many seeds."""

import argparse
import subprocess
import sys
import time

from actors.testing import SimulationFailed, run_simulation
from tests._releases import release_with_tests

from ._entities import check_entities
from ._run import PLANNED, check_app

parser = argparse.ArgumentParser(description="Check the jobs of an App under simulated faults.")
parser.add_argument("--count", type=int, default=1, help="the number of seeds")
parser.add_argument("--first", type=int, default=0, help="the first seed")
parser.add_argument("--entities", action="store_true", help="check workflows, topics and outside calls instead")
parser.add_argument("--release", metavar="COMMIT", help="check the code of a release instead")
options = parser.parse_args()
if options.release:  # `-m` looks in the working directory first.
    arguments = [f"--count={options.count}", f"--first={options.first}", *["--entities"] * options.entities]
    sys.exit(subprocess.call([sys.executable, "-m", __package__, *arguments], cwd=release_with_tests(options.release)))
began, failed = time.process_time(), []
for seed in range(options.first, options.first + options.count):
    try:
        run_simulation(
            check_entities if options.entities else check_app, seeds=[seed], check_replay=False, unread_failures=PLANNED
        )
    except SimulationFailed as failure:
        failed.append(seed)
        print(failure, *getattr(failure, "__notes__", ()), failure.__cause__, sep="\n", flush=True)
print(f"{options.count} seeds in {time.process_time() - began:.0f} s of CPU; failed: {failed or 'none'}")
sys.exit(bool(failed))
