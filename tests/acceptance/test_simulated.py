"""Scenarios in the simulator, with the same application, checkers and expected failures as on real processes."""

import pytest

from tests._scale import scaled
from tests.acceptance._expected_failures import judge, marks_for
from tests.acceptance._runner import SHORT_SCENARIOS, violations_in
from tests.acceptance._simulated import simulate

SCENARIOS = {each.name: each for each in SHORT_SCENARIOS}

# The simulator runs the deployment "cluster" in place of "sqlite".
QUICK = [
    "worker_deploy-sqlite",
    "entity_deploy-sqlite",
    "job_that_blocks_for_long-sqlite",
    "host_loses_the_entity_store-cluster",
]
SLOWER = [
    "killed_worker-sqlite",
    "killed_and_paused_hosts-sqlite",
    "jobs_that_hang_at_shutdown-sqlite",
    "jobs_that_block_briefly-sqlite",
    "new_jobs_after_a_crash-cluster",
    "new_jobs_after_a_crash-postgresql",
    "job_that_kills_its_process-sqlite",
    "script_joins_during_long_turns-sqlite",
    "killed_app-postgresql",
    "app_deploy-postgresql",
    "app_database_restart-postgresql",
    "app_options_with_a_kill-postgresql",
    "app_options_with_a_database_crash-postgresql",
    "urgent_jobs-postgresql",
    "blocked_job_types-postgresql",
]


@pytest.mark.parametrize("name", [pytest.param(each, marks=marks_for(each)) for each in scaled(QUICK, QUICK + SLOWER)])
def test_simulated_application_keeps_the_rules(name, tmp_path):
    simulate(SCENARIOS[name], 1, tmp_path / name)
    judge(name, violations_in(tmp_path / name), f"The history is in {tmp_path / name}")
