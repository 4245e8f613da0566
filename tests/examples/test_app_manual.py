"""Run the program of docs/app.md under uvicorn and `tenure run`, from an installed wheel."""

import json
import os
import subprocess
from contextlib import contextmanager

import pytest

from tests._polling import wait_for
from tests.actors.aio._server import serving
from tests.project._recipes import program_with

from .test_shop import PATIENCE, python  # noqa: F401

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]

PROGRAM = program_with("app.actor(FeedReader, singleton=True)")


@pytest.mark.parametrize("store", ["sqlite", "postgresql"])
def test_a_job_fails_and_is_found_and_retried_under_uvicorn_beside_tenure_run(request, python, tmp_path, store):  # noqa: F811
    url = "sqlite:shop.db" if store == "sqlite" else request.getfixturevalue("postgres").create_database()
    program = PROGRAM.replace("sqlite:shop.db", url)
    tenure, env = python.with_name("tenure"), {**os.environ, "PYTHONPATH": "", "TENURE_STORE": ""}

    def jobs(*arguments):
        return subprocess.check_output([tenure, "jobs", "shop:app", *arguments], cwd=tmp_path, env=env, text=True)

    @contextmanager
    def deployed(text):
        (tmp_path / "shop.py").write_text(text)
        path = tmp_path / "worker.log"
        with (
            path.open("w") as log,
            serving("workers", "shop:api", tmp_path, python=python, cwd=tmp_path, TENURE_STORE="") as server,
            subprocess.Popen([tenure, "run", "shop:app"], cwd=tmp_path, env=env, stdout=log, stderr=log) as worker,
        ):
            try:
                wait_for(lambda: json.loads(jobs("send_receipt", "--json"))[0]["processes"] == 3, PATIENCE)
                yield server.client, lambda: server.log() + path.read_text()
                for process in (worker, server.process):
                    process.terminate()
                    assert process.wait(PATIENCE) == 0
            finally:
                worker.kill()

    with deployed(program) as (client, log):
        client.post("/orders", json={"user": "alice", "email": "alice@example.org"}).raise_for_status()
        job_id = client.post("/orders", json={"user": "alice", "email": "nowhere"}).raise_for_status().json()
        wait_for(lambda: job_id in jobs("--failed"), PATIENCE)
        assert "ValueError: invalid address 'nowhere'" in jobs("--failed")
        assert log().count("receipt sent to alice@example.org") == log().count("reading the feed") == 1
        assert log().count(f"failed on job send_receipt {job_id}") == 3
        assert f"{job_id} (attempt 3 of 3; final, kept as a failed job)" in log()

    with deployed(program.replace('"@" not in order.email', "False")) as (client, log):
        jobs("--retry", job_id)
        wait_for(lambda: "receipt sent to nowhere" in log(), PATIENCE)
        assert job_id not in jobs("--failed")
    assert log().count("receipt sent to") == 1


def test_the_workers_of_one_machine_form_a_cluster_from_one_address(postgres, python, tmp_path):  # noqa: F811
    (tmp_path / "shop.py").write_text(PROGRAM)
    url = postgres.create_database()
    variables = {"TENURE_STORE": url, "TENURE_ADDRESS": "127.0.0.1", "TENURE_TOKEN": "a secret of sixteen bytes"}
    with serving("workers", "shop:api", tmp_path, python=python, cwd=tmp_path, **variables) as server:
        nodes = [python.with_name("tenure"), "nodes", url, "--cluster", "shop"]
        assert subprocess.check_output(nodes, text=True).count(" 127.0.0.1:") == 2
        for number in range(20):
            server.client.post("/orders", json={"user": f"user {number}", "email": "a@example.org"}).raise_for_status()
        wait_for(lambda: server.log().count("receipt sent to") == 20, PATIENCE)
        server.process.terminate()
        assert server.process.wait(PATIENCE) == 0
        assert "NOT HEALTHY" not in server.log()
