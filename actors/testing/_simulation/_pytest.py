"""The implementation of the `simulation` fixture."""

import os
import shlex
from typing import Any

import pytest

from lifecycle._util._allowed_failures import AllowedFailures

from ._run import run_simulation
from ._trace import SimulationFailed

OPTIONS = ("seeds", "time_limit", "unread_failures", "check_replay")


def simulate_test(request: Any) -> None:
    """Make pytest-trio run the requesting test through `run_simulation`."""
    item, config = request.node, request.config
    if not config.pluginmanager.hasplugin("trio"):
        pytest.fail("The simulation fixture needs pytest-trio: pip install pytest-trio", pytrace=False)
    options: dict[str, Any] = {}
    for mark in item.iter_markers("tenure_simulation"):
        if mark.args or not set(mark.kwargs) <= set(OPTIONS):
            pytest.fail(f"The tenure_simulation marker accepts only {'=, '.join(OPTIONS)}=", pytrace=False)
        options = {**mark.kwargs, **options}
    options["unread_failures"] = AllowedFailures(options.get("unread_failures"), "@pytest.mark.tenure_simulation({})")
    first, count = config.getoption("tenure_seed"), config.getoption("tenure_seeds")
    if first is not None or count is not None:
        options["seeds"] = range(first or 0, (first or 0) + (1 if count is None else count))

    def run(main: Any, **_: object) -> None:
        __tracebackhide__ = True
        # pytest-trio passes the test as a partial of its fixture values, and can start an async fixture only once.
        if "simulation" not in main.keywords or any(type(v).__name__ == "TrioFixture" for v in main.keywords.values()):
            pytest.fail("A simulation test must take `simulation` directly and use no async fixtures", pytrace=False)
        try:
            run_simulation(lambda each: main(simulation=each), faults=config.getoption("tenure_faults"), **options)
        except SimulationFailed as failure:
            seed, faults = failure.trace.seed, ",".join(map(str, failure.trace.faults))
            file = os.path.relpath(str(item.path), str(config.invocation_params.dir))
            test = shlex.quote(f"{file}::{item.nodeid.partition('::')[2]}")
            failure.replay = f"pytest {test} --tenure-seed={seed} --tenure-faults={faults}"
            raise

    item.add_marker(pytest.mark.trio(run=run), append=False)
