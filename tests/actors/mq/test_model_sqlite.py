"""The channel model holds on the SQLite store."""

from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests._scale import scaled
from tests._temp_dirs import quick_place

from .model._simulation import Scenario
from .model._sqlite import SqliteSimulation

SLOW_SEEDS = scaled([1, 3], [1, 3], soak=[1, 3, 5, 6, 7, 8])


@pytest.mark.parametrize(
    "seed", [0, *scaled([], [4]), *(pytest.param(seed, marks=pytest.mark.slow) for seed in SLOW_SEEDS)]
)
def test_channel_on_sqlite_matches_model(seed):
    with TemporaryDirectory(dir=quick_place()) as directory:
        simulation = SqliteSimulation(Scenario.from_seed(seed), Path(directory, "state.db")).run()
    assert simulation.violations == {}
    assert simulation.counts["messages: accepted"] > 0
    assert simulation.counts["acks: flushed"] > 0
