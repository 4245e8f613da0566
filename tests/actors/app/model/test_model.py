"""The model, with each profile of faults."""

import pytest

from actors.testing import run_simulation
from tests._scale import scaled

from ._entities import check_entities
from ._plan import PROFILES
from ._run import PLANNED, check_app


@pytest.mark.parametrize("first", range(len(PROFILES)), ids=[each.name for each in PROFILES])
def test_app_keeps_the_rules_of_workers(first):
    seeds = range(first, len(PROFILES) * scaled(1, 2, soak=4), len(PROFILES))
    run_simulation(check_app, seeds=seeds, check_replay=False, unread_failures=PLANNED)


def test_entities_keep_the_rules_of_workflows_topics_and_outside_calls():
    run_simulation(
        check_entities, seeds=range(scaled(1, 6, soak=18)), check_replay=scaled(False, True), unread_failures=PLANNED
    )
