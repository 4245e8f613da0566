"""A `rate_limit` holds through a deploy and its rollback."""

import signal

import pytest

from tests._releases import RELEASES, extract_release
from tests._subprocess import ROOT, Child, environment

pytestmark = pytest.mark.system

SHOP = """
import os
from actors.app import App

app = App("shop")

@app.job(rate_limit="1/h")
def send(number: int) -> None:
    os.write(1, b"%d\\n" % number)

@app.job
def ping() -> None:
    os.write(1, b"ping\\n")
"""


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize(("first", "second"), [("old", "new"), ("new", "old")])
def test_a_start_counts_against_the_limit_of_the_other_version(url, tmp_path, release, first, second):
    code = {"old": extract_release(release, tmp_path / "release"), "new": ROOT}
    (tmp_path / "shop.py").write_text(SHOP)

    def spawn(version, *arguments):
        variables = environment() | {"PYTHONPATH": str(code[version]), "TENURE_STORE": url}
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
    with spawn(first, *serve) as worker:
        worker.expect("1")
        assert stop(worker) == ["1"]
    with spawn(second, *serve) as worker:
        run_old("-c", "from shop import *; ping.enqueue_sync()")
        worker.expect("ping")
        assert stop(worker) == ["ping"]
