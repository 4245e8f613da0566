"""Real processes move jobs from the table into channels and back, and are killed on the way."""

import json
import signal

import pytest

from actors.cli import main
from tests._releases import RELEASES, extract_release

from . import _process
from ._deployment import Deployment

pytestmark = pytest.mark.system


@pytest.fixture
def deployment(url, tmp_path):
    with Deployment(url, extract_release(RELEASES[0], tmp_path / "release"), _process) as deployment:
        yield deployment


def enqueue(deployment, first, end):
    web = deployment.start("new", "none")
    deployment.enqueue(web, first, end)
    deployment.stop(web)


def run(deployment, version, numbers):
    worker = deployment.start(version)
    deployment.wait_for(numbers)
    deployment.stop(worker)
    deployment.assert_ran_once(numbers)


@pytest.mark.parametrize("step", ["after hold", "before release_held"])
def test_a_killed_importer_loses_and_repeats_nothing(deployment, step):
    """On PostgreSQL, the dead importer keeps its lock for 20 s, so the next worker needs its second pass."""
    enqueue(deployment, 0, 150)
    assert deployment.spawn("new", "migrate").finish()[0] == 0
    assert deployment.spawn("new", "all", step).finish()[0] == -signal.SIGKILL
    run(deployment, "new", range(150))


@pytest.mark.parametrize("step", ["after hold_stored", "before drop_held"])
def test_a_killed_way_back_loses_and_repeats_nothing(deployment, step):
    enqueue(deployment, 0, 150)
    assert deployment.spawn("new", "migrate", step).finish()[0] == -signal.SIGKILL
    assert deployment.spawn("new", "migrate").finish()[0] == 0
    run(deployment, "new", range(150))


@pytest.mark.parametrize("importer", ["new", "old"])
def test_the_way_back_and_forward_again(deployment, capsys, importer):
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
    enqueue(deployment, 0, 100)

    assert migrate() == [{"app": "shop", "queue": "ship", "unfinished": 100, "failed": 2}]
    assert migrate() == []
    run(deployment, importer, range(-2, 100))
    assert migrate() == [{"app": "shop", "queue": "ship", "unfinished": 0, "failed": 2}]
