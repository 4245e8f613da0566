"""0.10.0 cannot read a datetime with a zone. It must keep such data, and must not run a handler with another value."""

import pytest

from actors.cli import main
from tests._polling import wait_for
from tests._releases import extract_release

from . import _zones_process
from ._deployment import Deployment, values

pytestmark = pytest.mark.system

FAILURES = "failed on job plain_job", "failed on job model_job", "Message ring for Alarm", "now a dead letter"
PLACES = {"plain_job", "model_job", "reminder", "channel", "state", "file"}


def test_what_the_release_cannot_read_is_handled_after_the_next_deploy(url, tmp_path, monkeypatch):
    path = str(tmp_path / "visits")
    with Deployment(url, extract_release("0676909d", tmp_path / "release"), _zones_process) as deployment:
        deployment.stop(deployment.spawn("new", path, "write"))

        old = deployment.spawn("old", path, "serve")
        wait_for(lambda: all(text in "\n".join(values("logged", old)) for text in FAILURES))
        deployment.stop(old)
        assert (values("got", old), values("refused", old)) == ([], ["state", "file"])

        monkeypatch.setenv("TENURE_STORE", url)
        assert main(["jobs", f"{_zones_process.__name__}:app", "--retry", "all"]) == 0
        assert main(["channels", url, "visits", "--redrive"]) == 0
        assert main(["entities", "redrive", url, "Alarm", "a"]) == 0

        new = deployment.spawn("new", path, "serve")
        wait_for(lambda: dict(values("got", new)).keys() == PLACES)
        deployment.stop(new)
        assert {at for _, at in values("got", new)} == {repr(_zones_process.AT)}
