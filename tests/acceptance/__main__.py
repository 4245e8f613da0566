"""Run the long form of the acceptance suite, or selected scenarios of either form."""

import argparse
import random
import shutil
import sys
import tempfile
from collections import defaultdict
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

import attrs
import trio

from tests.acceptance._long_scenarios import long_scenarios
from tests.acceptance._runner import SHORT_SCENARIOS, run_all, violations_in
from tests.acceptance._simulated import simulate

SHOWN_PER_CHECKER = 3


def _report(place):
    """Print the verdict on the directory of one scenario, and return whether it passed."""
    found = defaultdict(list)
    for violation in violations_in(place):
        found[violation.checker].append(violation.text)
    lines = [f"{'FAILED' if found else 'passed'} {place.name}"]
    for checker, texts in found.items():
        lines += [f"    {checker}: {text}" for text in texts[:SHOWN_PER_CHECKER]]
        lines += [f"    {checker}: {len(texts)} violations in all"] * (len(texts) > SHOWN_PER_CHECKER)
    print("\n".join(lines), flush=True)
    return not found


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.acceptance", description=__doc__)
    parser.add_argument("--scenario", action="append", metavar="PATTERN", help="run only these, such as 'entities-*'")
    parser.add_argument("--seconds", type=float, default=600, help="duration of each mixture (default: 600)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="random seed")
    parser.add_argument("--count", type=int, default=1, help="the number of consecutive seeds (default: 1)")
    parser.add_argument("--release", default="", metavar="COMMIT", help="run the application on the code of a release")
    parser.add_argument("--jobs", type=int, default=8, help="scenarios to run at a time (default: 8)")
    parser.add_argument("--simulate", action="store_true", help="use the simulator instead of real processes")
    parser.add_argument("--list", action="store_true", help="print the names of the scenarios, and exit")
    parser.add_argument("--keep", action="store_true", help="keep the histories even if all scenarios pass")
    parser.add_argument("--check", nargs="+", type=Path, metavar="DIRECTORY", help="check kept histories, and exit")
    given = parser.parse_args()
    if given.check:
        return 0 if all([_report(each) for each in given.check]) else 1  # noqa: C419 (report all)
    scenarios = long_scenarios(given.seconds, is_simulated=given.simulate)
    if given.scenario:
        known = [*SHORT_SCENARIOS, *scenarios]
        scenarios = [each for each in known if any(fnmatch(each.name, pattern) for pattern in given.scenario)]
        if not scenarios:
            parser.error(f"no scenario matches {given.scenario}; --list --scenario '*' prints their names")
    if given.release and given.simulate:
        parser.error("--release needs real processes; remove --simulate")
    if given.list:
        print(*(each.name for each in scenarios), sep="\n")
        return 0
    folder, verdicts = Path(tempfile.mkdtemp(prefix="tenure-acceptance-")), []
    scenarios = [attrs.evolve(each, commit=given.release) for each in scenarios]

    def on_end(place, scenario):
        verdicts.append(_report(place / scenario.name))

    for seed in range(given.seed, given.seed + given.count):
        place = folder / f"seed-{seed}"
        print(f"{len(scenarios)} scenarios, seed {seed}. Histories and logs are in {place}", flush=True)
        if given.simulate:
            for each in scenarios:
                simulate(each, seed, place / each.name)
                on_end(place, each)
        else:
            options = {"jobs": given.jobs, "time_limit": given.seconds + 900, "on_end": partial(on_end, place)}
            trio.run(partial(run_all, scenarios, place, seed, **options))
    print(f"{sum(verdicts)} of {len(verdicts)} scenarios passed")
    if all(verdicts) and not given.keep:
        shutil.rmtree(folder)
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
