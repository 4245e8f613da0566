"""On SQLite, the worker names the missing settings that prevent "database is locked"."""

import signal

import pytest

from .conftest import Project

OPTIONS = {"transaction_mode": "IMMEDIATE", "init_command": "PRAGMA journal_mode=WAL", "timeout": 20}


def warnings_of_a_worker(project, *arguments):
    project.manage("migrate")
    project.shell("tasks.say.enqueue('started')")
    with project.start("tenure_worker", *arguments) as worker:
        assert worker.read_line().startswith("said started")
        worker.signal(signal.SIGTERM)
        errors = worker.finish()[2]
    return [line.partition(" WARNING tenure.app: ")[2] for line in errors.splitlines() if "is locked" in line]


@pytest.mark.system
@pytest.mark.smoke
def test_the_default_settings_get_a_warning_only_on_sqlite(project):
    expected = (
        'On SQLite, requests and tasks can fail with "database is locked". In DATABASES["default"]["OPTIONS"], set '
        '"transaction_mode": "IMMEDIATE", "init_command": "PRAGMA journal_mode=WAL", "timeout": 20. '
        'In TASKS["default"]["OPTIONS"], set "queues": {"default": {"concurrency": 1}}.'
    )
    assert warnings_of_a_worker(project, "--queues", "default") == ([] if project.url else [expected])
    project.manage("check", "--fail-level", "WARNING")


@pytest.mark.system
@pytest.mark.parametrize(
    ("options", "missing"),
    [
        (OPTIONS, None),
        (OPTIONS | {"transaction_mode": None}, '"transaction_mode": "IMMEDIATE"'),
        (
            OPTIONS | {"init_command": "PRAGMA cache_size=9;"},
            '"init_command": "PRAGMA cache_size=9; PRAGMA journal_mode=WAL"',
        ),
    ],
)
def test_only_missing_settings_are_named(tmp_path, options, missing):
    project = Project(tmp_path / "project", None)
    project.database["OPTIONS"] = options
    queues = {"queues": {"default": {"concurrency": 1}}}
    project.settings["TASKS"] = {"default": {"BACKEND": "actors.django.TaskBackend", "OPTIONS": queues}}
    steps = [each.partition(", set ")[2] for each in warnings_of_a_worker(project)]
    assert steps == ([f"{missing}."] if missing else [])
