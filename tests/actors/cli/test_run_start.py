"""The line with which `tenure run` names its app, its store and what it serves."""

import json
import re

import pytest

from tests.examples.programs import python

SHOP = """
import os, signal
from actors import Inbox, handles
from actors.app import App
from actors.entities import Entity

app = App("shop", "sqlite:shop.db")
for name in "charge", "refund":
    app.job(name=name)(lambda: None)
app.cron("0 3 * * *", name="report")(lambda: None)

@app.entity
class Cart(Entity[int, int]):
    @handles(int)
    def add(self, amount: int) -> None: ...

async def leader(inbox: Inbox[int]) -> None:
    async for _ in inbox: ...

app.actor(leader, singleton=True)

@app.actor
async def stopper(inbox: Inbox[int]) -> None:
    os.kill(os.getpid(), signal.SIGTERM)
    async for _ in inbox: ...
"""
ALL = "2 jobs (charge, refund), 1 cron job (report), 1 entity type (Cart), 2 actors (leader, stopper)"


@pytest.fixture
def run(tmp_path):
    """Run the app, which stops itself, and return its output and the lines about its start."""

    def run(*options, extra=""):
        (tmp_path / "shop.py").write_text(SHOP + extra)
        status, output, errors = python(
            "-m", "actors.cli", "run", "shop:app", "--within=600", *options, folder=tmp_path
        )
        assert status == 0, errors
        return output, [line for line in errors.splitlines() if " the store " in line]

    return run


def test_it_names_the_absolute_store_and_whether_it_is_new(run, tmp_path):
    for verb in "created", "opened":
        output, [line] = run("--json")
        assert line.endswith(f" INFO tenure.cli: App shop {verb} the store sqlite:{tmp_path}/shop.db and serves {ALL}")
        assert json.loads(output)


def test_a_store_from_the_environment_is_shown_without_its_password(run, postgres_schema, monkeypatch):
    monkeypatch.setenv("TENURE_STORE", url := re.sub(r"//(\w+)(:\w+)?@", r"//\1:hunter2@", postgres_schema))
    assert "hunter2" in url
    for verb in "created", "opened":
        _, [line] = run()
        assert f"{verb} the store postgresql://...@{url.partition('@')[2]} (from TENURE_STORE) and" in line


@pytest.mark.parametrize(
    ("jobs", "served"),
    [
        ("refund", ALL.replace("2 jobs (charge, refund)", "1 of 2 jobs (refund)")),
        ("none", "0 of 2 jobs, 0 of 1 cron job, 1 entity type (Cart), 1 of 2 actors (stopper)"),
    ],
    ids=["one", "none"],
)
def test_it_follows_the_selection(run, monkeypatch, jobs, served):
    monkeypatch.setenv("TENURE_STORE", "embedded:")
    _, [line] = run("--jobs", jobs)
    assert line.endswith(f"embedded: (in memory, from TENURE_STORE) and serves {served}")


@pytest.mark.system
def test_it_is_short_for_hundreds_of_jobs(run):
    _, [line] = run(extra="for number in range(298):\n    app.job(name=f'send_mail_{number}')(lambda: None)")
    assert re.search(r"serves 300 jobs \(charge, refund, send_mail_0, .* and 284 more\), 1 cron job", line)
    assert len(line) < 600


def test_it_uses_the_applications_log_format(run):
    extra = """import logging; logging.basicConfig(level="INFO", format='{"text": "%(message)s"}')"""
    _, [line] = run(extra=extra)
    assert json.loads(line)["text"].startswith("App shop created the store")


def test_only_a_log_level_of_the_command_suppresses_it(run):
    assert run("--log-level", "warning") == ("", [])
    output, [line] = run(extra="import logging, sys; logging.basicConfig(stream=sys.stdout)")
    assert output == ""
    assert line.startswith("tenure run: App shop opened the store")


@pytest.mark.parametrize(
    ("values", "served"),
    [
        (["charge", "refund"], "2 jobs (charge, refund)"),
        (["none", "refund"], "1 of 2 jobs (refund)"),
        (["ALL", "refund"], "2 jobs (charge, refund)"),
        (["none", "none"], "0 of 2 jobs,"),
    ],
)
def test_a_repeated_jobs_option_applies_to_each_value(run, values, served):
    _, [line] = run(*(f"--jobs={value}" for value in values))
    assert f" serves {served}" in line


@pytest.mark.parametrize(
    ("options", "setup", "count"),
    [
        ([], "", 1),
        (["--log-level=debug"], "", 1),
        (["--log-level=WARN"], "", 0),
        (["--log-level=Fatal"], "", 0),
        ([], "basicConfig(level='INFO')", 1),
        ([], "basicConfig(level='WARNING')", 1),
        ([], "basicConfig(level='INFO', filename='log')", 1),
        (["--log-level=warning"], "basicConfig(level='INFO')", 0),
    ],
    ids=repr,
)
def test_a_healthy_shutdown_is_at_most_one_line(tmp_path, options, setup, count):
    (tmp_path / "shop.py").write_text(f"{SHOP}\nfrom logging import basicConfig\n{setup}")
    status, _, errors = python("-m", "actors.cli", "run", "shop:app", "--within=600", *options, folder=tmp_path)
    assert (status, errors.count("shutdown of shop: healthy, "), "total: " in errors) == (0, count, False)
    assert count or not errors


def test_a_quoted_store_is_opened(run, tmp_path, monkeypatch):
    monkeypatch.setenv("TENURE_STORE", '"sqlite:///./other.db"')
    monkeypatch.setenv("TENURE_JOBS", "'refund'")
    _, [line] = run()
    assert f"sqlite:{tmp_path}/other.db (from TENURE_STORE) and serves 1 of 2 jobs (refund)" in line
