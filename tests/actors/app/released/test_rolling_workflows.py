"""Workflows in real processes of release 0.3.0, whose entities put jobs into an outbox, and in new ones."""

from __future__ import annotations

import json

import pytest

from actors.cli import main
from tests._polling import wait_for
from tests._releases import extract_release

from . import _workflow_process
from .test_rolling_deploy import Deployment, values

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return extract_release("6c548342", tmp_path_factory.mktemp("release"))


@pytest.fixture
def deployment(url, release):
    with Deployment(url, release, _workflow_process) as deployment:
        yield deployment


def finish(deployment, process, orders):
    process.send(f"0 {orders} read")
    assert wait_for(lambda: values("steps", process)) == [[["charge", "ship", "told", "closed"]] * orders]
    deployment.stop(process)
    deployment.assert_ran_once(range(2 * orders))


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_rolling_deploy_and_its_rollback_run_each_job_once(deployment, is_killed):
    old = deployment.start("old", "none")
    deployment.enqueue(old, 0, 30)  # All but five wait in the outbox.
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


def test_a_new_process_alone_empties_the_outbox_of_a_killed_one(deployment, capsys):
    old = deployment.start("old", "none")
    deployment.enqueue(old, 0, 30)
    old.process.kill()
    assert main(["entities", "export", deployment.url, "-"]) == 0
    records = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert sum("channel:shop jobs" in each.values() for each in records) >= 25
    finish(deployment, deployment.start("new"), 30)
