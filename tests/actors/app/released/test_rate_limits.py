"""A deploy that adds a `rate_limit`, and its rollback, beside the processes of earlier releases."""

from __future__ import annotations

import signal

import pytest

from tests._polling import wait_for
from tests._releases import RELEASES, extract_release
from tests._subprocess import ROOT, Child, environment

pytestmark = pytest.mark.system

SHOP = """
import os
from actors.app import App

app = App("shop")

@app.job(**({"rate_limit": "1/h"} if os.environ["VERSION"] == "new" else {}))
def send(number: int) -> None:
    os.write(1, b"%d\\n" % number)

@app.job
def ping() -> None:
    os.write(1, b"ping\\n")
"""


@pytest.mark.parametrize("release", RELEASES[RELEASES.index("47c0d468") :])
def test_old_workers_ignore_the_limit_and_a_rollback_needs_no_step(url, tmp_path, release):
    code = {"old": extract_release(release, tmp_path / "release"), "new": ROOT}
    (tmp_path / "shop.py").write_text(SHOP)

    def spawn(version, *arguments):
        variables = environment() | {"PYTHONPATH": str(code[version]), "TENURE_STORE": url, "VERSION": version}
        return Child(*arguments, cwd=tmp_path, env=variables)

    def run_old(*arguments):
        with spawn("old", *arguments) as child:
            status, output, errors = child.finish()
        assert status == 0, errors
        return output

    def enqueue(*numbers):
        run_old("-c", f"from shop import *; app.enqueue_many_sync([send.prepare(n) for n in {numbers}])")

    def stop(worker):
        worker.signal(signal.SIGTERM)
        status, _, errors = worker.finish()
        assert status == 0, errors
        return sorted(line.strip() for line in worker.lines)

    serve = "-m", "actors.cli", "run", "shop:app"
    enqueue(1, 2, 3)
    with spawn("new", *serve) as new:
        new.expect("1")
        with spawn("old", *serve) as old:
            wait_for(lambda: len(old.lines) == 2)
            assert stop(new) == ["1"]
            enqueue(4)
            wait_for(lambda: len(old.lines) == 3)
            assert stop(old) == ["2", "3", "4"]
    assert "rate:" not in run_old("-m", "actors.cli", "jobs", "shop:app")

    enqueue(5)
    with spawn("new", *serve) as new:  # The start from before the rollback still counts.
        run_old("-c", "from shop import *; ping.enqueue_sync()")
        new.expect("ping")
        assert stop(new) == ["ping"]
