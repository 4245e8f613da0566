"""Workflows in real processes of a release and of this version."""

import json
import secrets

import pytest

from actors.cli import main
from tests._polling import wait_for
from tests._postgres import sql
from tests._releases import RELEASES, extract_release

from . import _workflow_process
from ._deployment import Deployment, values

pytestmark = pytest.mark.system


@pytest.fixture(params=RELEASES)
def deployment(request, url, tmp_path):
    with Deployment(url, extract_release(request.param, tmp_path / "release"), _workflow_process) as deployment:
        yield deployment


def finish(deployment, process, orders):
    process.send(f"0 {orders} read")
    assert wait_for(lambda: values("steps", process)) == [[["charge", "ship", "told", "closed"]] * orders]
    deployment.stop(process)
    deployment.assert_ran_once(range(2 * orders))


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_rolling_deploy_and_its_rollback_run_each_job_once(deployment, is_killed):
    old = deployment.start("old", "none")
    deployment.enqueue(old, 0, 30)
    new = deployment.start("new", "none")
    deployment.enqueue(new, 30, 50)
    old_worker = deployment.start("old")
    old.send("50 80")
    deployment.enqueue(new, 80, 110)
    wait_for(lambda: 80 in values("enqueued", old))
    old.process.kill() if is_killed else deployment.stop(old)
    new_worker = deployment.start("new")
    new.send("110 140")
    deployment.stop(old_worker)
    wait_for(lambda: 140 in values("enqueued", new))

    deployment.stop(new_worker)
    deployment.enqueue(new, 140, 170)  # These exceed the capacity.
    old = deployment.start("old")
    deployment.stop(new)
    deployment.enqueue(old, 170, 180)
    finish(deployment, old, 180)


def test_the_old_release_runs_on_a_store_that_the_new_one_has_created(deployment):
    new = deployment.start("new", "none")
    deployment.enqueue(new, 0, 10)
    deployment.stop(new)
    old = deployment.start("old")
    deployment.enqueue(old, 10, 20)
    finish(deployment, old, 20)


@pytest.mark.parametrize("release", RELEASES)
def test_the_release_runs_with_data_privileges_on_a_database_that_this_version_has_created(postgres, tmp_path, release):
    owner, role = postgres.create_database(), f"app_{secrets.token_hex(4)}"
    assert main(["migrate", owner]) == 0
    sql(owner, f"CREATE ROLE {role} LOGIN PASSWORD 'secret'; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    sql(owner, f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {role}")
    url = owner.replace("tenure@", f"{role}:secret@")
    with Deployment(url, extract_release(release, tmp_path / "release"), _workflow_process) as deployment:
        old = deployment.start("old")
        deployment.enqueue(old, 0, 10)
        finish(deployment, old, 10)


def test_a_process_empties_an_outbox_with_stored_jobs(url, tmp_path, capsys):
    with Deployment(url, extract_release("6c548342", tmp_path / "writer"), _workflow_process) as deployment:
        writer = deployment.start("old", "none")
        deployment.enqueue(writer, 0, 30)  # All but five wait in the outbox.
        writer.process.kill()
        assert main(["entities", "export", url, "-"]) == 0
        records = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
        assert sum("channel:shop jobs" in each.values() for each in records) >= 25
        finish(deployment, deployment.start("new"), 30)
