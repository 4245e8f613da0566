"""FastAPI in workers that gunicorn forks from a preloaded application."""

import re
from importlib.util import find_spec

import pytest

from tests._missing import skip_or_fail
from tests._polling import wait_for

from ._server import load, serving

pytestmark = pytest.mark.system


def test_preloaded_application_serves_and_drains_in_every_worker(tmp_path):
    if not (find_spec("gunicorn") and find_spec("uvicorn_worker")):
        skip_or_fail("gunicorn and uvicorn-worker are not installed")
    with serving("gunicorn", "tests.actors.aio._preloaded_app:app", tmp_path) as server:
        assert server.client.post("/fork").json() == 3
        with load(lambda number: server.client.post(f"/jobs/{number}")) as accepted:
            wait_for(lambda: len(accepted) > 20)
            server.process.terminate()
            assert server.process.wait(50) == 0
        assert set(accepted) <= set(map(int, re.findall(r"done (\d+)", server.log())))
        assert server.log().count("cleaned up") == 2
        assert "Traceback" not in server.log()
