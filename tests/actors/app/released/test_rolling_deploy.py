"""Real processes of release 0.2.0 beside new ones, and the way back to that release."""

from __future__ import annotations

import json
import signal
from contextlib import ExitStack
from itertools import pairwise

import pytest

from actors.cli import main
from tests._polling import wait_for
from tests._releases import extract_release
from tests._subprocess import ROOT, Child, environment

from . import _process
from ._shop import RELEASE

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return extract_release(RELEASE, tmp_path_factory.mktemp("release"))


def values(name, *children):
    return [event[name] for child in children for event in child.events() if name in event]


class Deployment(ExitStack):
    def __init__(self, url, release, program=_process):
        super().__init__()
        self.url, self.children, self.variables = url, [], {}
        self._folders = {"old": release, "new": ROOT}
        self._program = program

    def spawn(self, version, *arguments):
        folder = self._folders[version]
        variables = environment() | self.variables | {"PYTHONPATH": str(folder)}
        child = Child("-P", self._program.__file__, self.url, *arguments, cwd=folder, env=variables)
        self.children.append(self.enter_context(child))
        return child

    def start(self, version, jobs="all"):
        child = self.spawn(version, jobs)
        wait_for(lambda: values("ready", child))
        return child

    def enqueue(self, child, first, end):
        child.send(f"{first} {end}")
        wait_for(lambda: end in values("enqueued", child))

    def stop(self, child):
        child.process.stdin.close()
        status, _, errors = child.finish()
        assert status == 0, errors

    def wait_for(self, numbers):
        wait_for(lambda: set(values("number", *self.children)) >= set(numbers))

    def assert_ran_once(self, numbers):
        assert sorted(values("number", *self.children)) == list(numbers)


@pytest.fixture
def deployment(url, release):
    with Deployment(url, release) as deployment:
        yield deployment


def test_a_rolling_deploy_loses_and_repeats_no_job_or_tick(deployment):
    deployment.variables["WITH_SCHEDULE"] = "1"
    old, old_web = deployment.start("old"), deployment.start("old", "none")
    wait_for(lambda: values("tick", old))
    old_web.send("0 200")
    new = deployment.start("new")
    deployment.enqueue(new, 200, 250)
    ticks = len(values("tick", old))
    wait_for(lambda: len(values("tick", old)) >= ticks + 2)
    assert values("tick", new) == []

    old_web.send("250 450")
    deployment.stop(old)
    wait_for(lambda: values("tick", new))
    deployment.wait_for(range(450))

    late = deployment.start("old")
    ticks = len(values("tick", new))
    wait_for(lambda: len(values("tick", new)) >= ticks + 2)
    deployment.enqueue(late, 450, 500)
    deployment.wait_for(range(500))
    assert values("number", late)
    assert values("tick", late) == []

    for child in (late, old_web, new):
        deployment.stop(child)
    deployment.assert_ran_once(range(500))
    runs = sorted((e["tick"], e["began"], e["ended"]) for child in (old, new) for e in child.events() if "tick" in e)
    assert {later[0] - earlier[0] for earlier, later in pairwise(runs)} == {1}
    assert all(earlier[2] <= later[1] for earlier, later in pairwise(runs))


@pytest.mark.parametrize("step", ["before hold", "after hold", "before release_held", "after release_held"])
def test_a_killed_importer_loses_and_repeats_nothing_although_an_old_worker_follows(deployment, step):
    """On PostgreSQL, the dead importer keeps its sub-channel for 20 s."""
    web = deployment.start("old", "none")
    deployment.enqueue(web, 0, 150)
    assert deployment.spawn("new", "all", step).finish()[0] == -signal.SIGKILL
    old = deployment.start("old")
    deployment.wait_for([149])
    deployment.stop(old)
    new = deployment.start("new")
    deployment.wait_for(range(150))
    deployment.enqueue(web, 150, 151)
    deployment.wait_for([150])
    deployment.stop(new)
    deployment.assert_ran_once(range(151))


def test_the_way_back_and_forward_again(deployment, capsys):
    def migrate():
        status = main(["migrate", deployment.url, "--jobs-to-channels", "--json"])
        output, errors = capsys.readouterr()
        return json.loads(output)["queues"] if status == 0 else (status, errors)

    new = deployment.start("new")
    deployment.enqueue(new, -2, 0)
    deployment.wait_for([-2, -1])
    status, errors = migrate()
    assert status == 1
    assert f":{new.process.pid}. Stop them" in errors
    deployment.stop(new)
    web = deployment.start("new", "none")
    deployment.enqueue(web, 0, 100)
    deployment.stop(web)

    assert migrate() == [{"app": "shop", "queue": "ship", "unfinished": 100, "failed": 2}]
    assert migrate() == []
    old = deployment.start("old")
    deployment.wait_for(range(100))
    deployment.stop(old)

    web, new = deployment.start("old", "none"), deployment.start("new")
    deployment.enqueue(web, 100, 110)
    deployment.wait_for(range(110))
    deployment.stop(new)
    deployment.assert_ran_once(range(-2, 110))
    assert migrate() == [{"app": "shop", "queue": "ship", "unfinished": 0, "failed": 2}]


@pytest.mark.parametrize("step", ["after hold_stored", "before drop_held"])
def test_a_killed_way_back_loses_and_repeats_nothing_beside_an_old_worker(deployment, step):
    web, old = deployment.start("new", "none"), deployment.start("old")
    deployment.enqueue(web, 0, 150)
    deployment.stop(web)
    assert deployment.spawn("new", "migrate", step).finish()[0] == -signal.SIGKILL
    assert deployment.spawn("new", "migrate").finish()[0] == 0
    deployment.wait_for(range(150))
    deployment.stop(old)
    new = deployment.start("new")
    deployment.enqueue(new, 150, 151)
    deployment.wait_for([150])
    deployment.stop(new)
    deployment.assert_ran_once(range(151))


def test_a_schedule_returns_to_an_old_worker_when_the_new_one_stops(deployment):
    deployment.variables["WITH_SCHEDULE"] = "1"
    first = deployment.start("old")
    wait_for(lambda: values("tick", first))
    new = deployment.start("new")
    deployment.stop(first)
    wait_for(lambda: values("tick", new))
    old = deployment.start("old")
    deployment.stop(new)
    assert deployment.spawn("new", "migrate").finish()[0] == 0
    wait_for(lambda: values("tick", old))
    last = deployment.start("new")
    deployment.stop(old)
    wait_for(lambda: values("tick", last))
    deployment.stop(last)
    ticks = sorted(values("tick", *deployment.children))
    assert {later - earlier for earlier, later in pairwise(ticks)} == {1}
