"""`tenure run MODULE:APP`."""

import json
import re
import signal
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests._ports import free_port
from tests._subprocess import Child
from tests.examples.programs import python, until

APP = "tests.actors.cli._app:app"


@pytest.fixture(autouse=True)
def store(tmp_path, monkeypatch):
    monkeypatch.setenv("TENURE_STORE", f"sqlite:{tmp_path}/shop.db")


def enqueue(call):
    """Evaluate a call of `enqueue_sync` in another process, and return the job's id."""
    status, output, errors = python("-c", f"from tests.actors.cli._app import *; print({call})")
    assert status == 0, errors
    return output.strip()


def serve(*options):
    return Child("-m", "actors.cli", "run", APP, "--within", "600", *options)


def jobs():
    status, output, errors = python("-m", "actors.cli", "jobs", APP, "--json")
    assert status == 0, errors
    return {row["name"]: row for row in json.loads(output)}


def wait_for_log(child, pattern):
    until(lambda: re.search(pattern, "".join(child.errors)), child.process)
    return re.search(pattern, "".join(child.errors))


def wait_until_ready(child):
    address = wait_for_log(child, r"dashboard at http://(\S+)\n")[1]

    def is_ready():
        with closing(HTTPConnection(address)) as connection:
            connection.request("GET", "/readyz")
            with connection.getresponse() as response:
                return response.status == 200

    until(is_ready, child.process)


def test_sigterm_lets_a_running_job_finish():
    id = enqueue("wait_for_input.enqueue_sync()")
    with serve() as child:
        child.expect(id)
        until(lambda: jobs()["wait_for_input"]["running"] == 1, child.process)
        child.signal(signal.SIGTERM)
        wait_for_log(child, "shutdown requested")
        child.send("this")
        assert child.finish()[:2] == (0, "read this\n")
    row = jobs()["wait_for_input"]
    assert (row["backlog"], row["running"], row["failed"], row["processes"]) == (0, 0, 0, 0)


@pytest.mark.parametrize(
    ("variable", "options", "served"),
    [
        ("all", ["--jobs", "none"], set()),
        ("none", ["--jobs", "greet,charge"], {"greet", "charge"}),
        ("greet", [], {"greet"}),
        ("none", ["--jobs", "gr*"], {"greet"}),
    ],
)
@pytest.mark.system
def test_process_becomes_ready_and_serves_the_selected_jobs(monkeypatch, variable, options, served):
    monkeypatch.setenv("TENURE_JOBS", variable)
    enqueue("greet.enqueue_sync('Ada')")
    with serve("--page", "0", *options) as child:
        wait_until_ready(child)
        if served:
            child.expect("hello Ada")
        until(lambda: {name for name, row in jobs().items() if row["processes"]} == served, child.process)
        child.signal(signal.SIGTERM)
        assert child.finish()[:2] == (0, "")
    assert jobs()["greet"]["backlog"] == (0 if served else 1)


@pytest.mark.parametrize(
    ("target", "words"),
    [(APP, "no job named 'gret'. Use all, none, or a name: greet"), ("tests.actors.cli._shop:sell", "needs an App")],
)
def test_invalid_jobs_option_fails_before_startup(tmp_path, target, words):
    status, _, errors = python("-m", "actors.cli", "run", target, "--jobs", "gret")
    assert (status, errors.count("\n")) == (2, 1)
    assert words in errors
    assert not [*tmp_path.iterdir()]


@pytest.mark.parametrize(
    ("url", "expected", "words"),
    [
        ("mysql://shop:secret@127.0.0.1/shop", 2, "Invalid store URL"),
        ("sqlite:{folder}/missing/shop.db", 1, "does not exist"),
        ("postgresql://shop:secret@127.0.0.1:{port}/shop", 1, "is unavailable"),
    ],
)
def test_store_error_is_reported_without_a_traceback(tmp_path, monkeypatch, url, expected, words):
    monkeypatch.setenv("TENURE_STORE", url.format(folder=tmp_path, port=free_port()))
    status, _, errors = python("-m", "actors.cli", "run", APP)
    assert status == expected
    assert re.match(f"tenure run: {APP}: .*{words}", errors)
    assert errors.count("\n") == 1
    assert "Traceback" not in errors
    assert "secret" not in errors


def test_fastapi_object_suggests_the_app(tmp_path):
    (tmp_path / "web.py").write_text(
        "from fastapi import FastAPI\nfrom actors.app import App\n"
        "app = App('shop')\napi = FastAPI(lifespan=app.lifespan)\n"
    )
    status, _, errors = python("-m", "actors.cli", "run", "web:api", folder=tmp_path)
    assert (status, errors) == (2, "tenure run: web:api: api is an ASGI application, not a Tenure App; try web:app\n")


def test_the_shutdown_timeout_defaults_to_that_of_the_app(tmp_path):
    (tmp_path / "brief.py").write_text("from actors.app import App\napp = App('brief', shutdown_within=2)")
    status, _, errors = python("-m", "actors.cli", "run", "brief:app", "--drain-delay", "3", folder=tmp_path)
    assert status == 2
    assert "Invalid --within or --drain-delay" in errors
