"""A step of the wall clock earns a scenario a second run, but never excuses a violation."""

from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from tests.acceptance import _runner
from tests.acceptance._checkers import Violation


@pytest.mark.parametrize(
    ("step", "checkers", "runs"),
    [
        (0.45, ["options"], 2),
        (-0.45, ["once", "delay"], 2),
        (0.45, [], 1),
        (0.45, ["options", "safety"], 1),
        (0.001, ["options"], 1),
    ],
)
async def test_a_scenario_runs_again_only_if_a_clock_step_can_explain_it(step, checkers, runs, tmp_path, monkeypatch):
    @asynccontextmanager
    async def open_platform(scenario, place):
        yield AsyncMock()

    drive, ended, scenario = AsyncMock(), [], SimpleNamespace(name="scenario")
    monkeypatch.setattr(_runner, "open_platform", open_platform)
    monkeypatch.setattr(_runner, "drive", drive)
    monkeypatch.setattr(_runner, "_wall_clock_offset", lambda: step * drive.await_count)
    monkeypatch.setattr(_runner, "violations_in", lambda place: [Violation(each, "text") for each in checkers])
    await _runner.run_all([scenario], tmp_path, 1, jobs=1, time_limit=60, on_end=ended.append)
    assert (drive.await_count, ended) == (runs, [scenario])
    assert sorted(each.name for each in tmp_path.iterdir()) == ["scenario", "scenario.clock-step"][:runs]
