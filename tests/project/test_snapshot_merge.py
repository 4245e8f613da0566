"""Merging a release into the API snapshot only adds, and a release that breaks a recorded interface is refused."""

from __future__ import annotations

import copy
import json
import re

import pytest

from tests._releases import RELEASES, extract_release

from . import _released
from ._released import FALSE_MEMBERS, SNAPSHOT, IncompatibleRelease, main, merge, render

RELEASE = {
    "api": {
        "actors.Mode": {"bases": ["Mode", "ValueError"], "values": ["A=1", "B=2"]},
        "actors.run": {"parameters": [["job", "positional_or_keyword", None]], "async": True},
    },
    "cli": {"tenure top": ["--help", "--once"]},
    "routes": {"GET /livez": 200},
    "metrics": {"tenure_jobs": {"type": "gauge", "labels": {"queue": [], "state": ["failed", "waiting"]}}},
    "names": {"actor classes": ["Worker"], "loggers": ["tenure", "tenure.app"]},
}


@pytest.fixture
def recorded():
    return {"commits": ["first"], **copy.deepcopy(RELEASE)}


@pytest.fixture
def release():
    return copy.deepcopy(RELEASE)


def test_a_release_without_changes_adds_only_its_commit(recorded, release):
    assert render(merge(recorded, "second", release)) == render(recorded).replace('"first"', '"first", "second"')


def test_additions_are_recorded(recorded, release):
    release["api"]["actors.stop"] = {}
    release["api"]["actors.Mode"]["values"].append("C=3")
    release["api"]["actors.run"]["parameters"] = [["job", "positional_or_keyword", "None"], ["at", "keyword_only", "0"]]
    release["cli"]["tenure top"].append("--json")
    release["routes"]["GET /readyz"] = 200
    release["metrics"]["tenure_jobs"]["labels"] |= {"app": [], "state": ["failed", "running", "waiting"]}
    release["names"]["loggers"].append("tenure.cli")
    assert json.loads(render(merge(recorded, "second", release))) == {"commits": ["first", "second"], **release}


def test_exempt_names_stay_although_the_release_lacks_them(recorded, release):
    recorded["api"][FALSE_MEMBERS[0]] = {}
    recorded["names"]["actor classes"].append("Session")
    assert merge(recorded, "second", release) == recorded | {"commits": ["first", "second"]}


@pytest.mark.parametrize(
    ("section", "change", "problem"),
    [
        ("api", lambda api: api.pop("actors.run"), "actors.run: was removed"),
        ("api", lambda api: api["actors.run"]["parameters"].pop(), "actors.run: parameter job was removed"),
        ("api", lambda api: api["actors.run"].update({"async": False}), "actors.run: changed between synchronous"),
        ("api", lambda api: api["actors.Mode"]["bases"].pop(), "actors.Mode: lost the bases ['ValueError']"),
        ("api", lambda api: api["actors.Mode"]["values"].pop(), "actors.Mode: lost the values ['B=2']"),
        ("cli", lambda cli: cli["tenure top"].pop(), "tenure top: --once was removed"),
        ("cli", dict.clear, "tenure top: --help was removed"),
        ("routes", lambda routes: routes.update({"GET /livez": 404}), "GET /livez: the status changed from 200 to 404"),
        ("metrics", dict.clear, "tenure_jobs: was removed"),
        ("metrics", lambda metrics: metrics["tenure_jobs"].update(type="counter"), "changed from gauge to counter"),
        ("metrics", lambda metrics: metrics["tenure_jobs"]["labels"].pop("queue"), "lost the label queue"),
        ("metrics", lambda metrics: metrics["tenure_jobs"]["labels"]["state"].pop(), "label value state: waiting"),
        ("names", lambda names: names["loggers"].pop(), "loggers: tenure.app was removed"),
    ],
)
def test_a_release_that_breaks_an_interface_is_refused(recorded, release, section, change, problem):
    change(release[section])
    with pytest.raises(IncompatibleRelease, match=rf"(?s)Commit second breaks .*{re.escape(problem)}"):
        merge(recorded, "second", release)


def test_the_command_writes_nothing_if_one_release_is_refused(recorded, release, tmp_path, monkeypatch):
    releases = {"second": release, "third": release | {"cli": {}}}
    monkeypatch.setattr(_released, "describe_release", lambda commit, known_routes: releases[commit])
    (path := tmp_path / "api.json").write_text(render(recorded))
    with pytest.raises(SystemExit, match="Commit third breaks"):
        main(path, ["first", "second", "third"])
    assert path.read_text() == render(recorded)


def test_the_command_names_a_commit_that_does_not_exist(recorded, tmp_path):
    (path := tmp_path / "api.json").write_text(render(recorded))
    with pytest.raises(SystemExit, match=r"Nothing was recorded.*commit 0000000"):
        main(path, ["first", "0000000"])


@pytest.mark.system
def test_merging_the_latest_release_again_changes_nothing(tmp_path):
    """The command reads the commit instead of the checkout, and finds the routes that only an earlier release lists."""
    extract_release(RELEASES[-1], tmp_path / "release")  # Skips the test in a shallow clone.
    snapshot = json.loads(SNAPSHOT.read_text())
    (path := tmp_path / "api.json").write_text(render(snapshot | {"commits": RELEASES[:-1]}))
    main(path, RELEASES)
    assert path.read_text() == SNAPSHOT.read_text()
