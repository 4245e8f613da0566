"""The short form: every scenario on real processes. They all run in one concurrent batch, and each is one test."""

import fcntl
from functools import partial

import pytest
import trio

from tests._temp_dirs import run_directory
from tests.acceptance._expected_failures import judge, marks_for
from tests.acceptance._real import require_programs
from tests.acceptance._runner import SHORT_SCENARIOS, run_all, violations_in

SEED = 1
TIME_LIMIT = 330

# Starting about a hundred processes takes several times longer on a busy machine.
pytestmark = [pytest.mark.system, pytest.mark.timeout(1200)]


def _can_run(scenario):
    try:
        require_programs(scenario)
    except pytest.skip.Exception, pytest.fail.Exception:
        return False
    return True


@pytest.fixture(scope="session")
def histories(request, tmp_path_factory):
    """Run the selected scenarios, unless another xdist worker has done so, and return their parent directory."""
    shared = run_directory(tmp_path_factory)
    items = [each for each in request.session.items if "histories" in getattr(each, "fixturenames", ())]
    selected = [each.callspec.params["scenario"] for each in items]
    folder = shared / "acceptance"
    with (shared / "acceptance.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            folder.mkdir()
            scenarios = [each for each in SHORT_SCENARIOS if each in selected and _can_run(each)]
            trio.run(partial(run_all, scenarios, folder, SEED, jobs=len(SHORT_SCENARIOS), time_limit=TIME_LIMIT))
    return folder


@pytest.mark.parametrize(
    "scenario", [pytest.param(each, id=each.name, marks=marks_for(each.name)) for each in SHORT_SCENARIOS]
)
def test_application_keeps_the_rules(scenario, histories):
    require_programs(scenario)
    place = histories / scenario.name
    judge(scenario.name, violations_in(place), f"The history and the log are in {place}")
