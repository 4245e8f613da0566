"""Every interface of every release still exists. Additions are allowed. `_released.py` keeps the API snapshot."""

from __future__ import annotations

import json

import pytest

from tests._releases import RELEASES

from . import _snapshot
from ._released import SNAPSHOT, api_breaks, breaks, cli_breaks, metric_breaks, name_breaks, route_breaks

pytestmark = pytest.mark.consistency


@pytest.fixture(scope="module")
def released():
    return json.loads(SNAPSHOT.read_text())


def test_the_snapshot_covers_every_release(released):
    assert released["commits"] == list(RELEASES), "To merge a new release, run `python -m tests.project._released`."
    assert list(SNAPSHOT.parent.glob("*.json")) == [SNAPSHOT], "No test reads a second snapshot, so merge it."


def test_released_names_members_and_signatures_are_kept(released):
    problems = api_breaks(released["api"], _snapshot.api())
    assert not problems, "\n".join(problems)


def test_released_commands_and_flags_are_kept(released):
    assert cli_breaks(released["cli"], _snapshot.cli_flags()) == []


async def test_released_routes_are_kept(released):
    assert route_breaks(released["routes"], await _snapshot.route_statuses(released["routes"])) == []


def test_released_metric_names_types_and_labels_are_kept(released):
    assert metric_breaks(released["metrics"], _snapshot.metrics()) == []


def test_released_actor_and_logger_names_are_kept(released):
    assert name_breaks(released["names"], _snapshot.displayed_names()) == []


@pytest.mark.parametrize(
    ("new", "compatible"),
    [
        (lambda a, b=1, *, c=2: None, True),
        (lambda a=0, b=1, c=2, d=3, **more: None, True),
        (lambda a, b=1: None, False),
        (lambda renamed, b=1, *, c=2: None, False),
        (lambda a, inserted=0, b=1, *, c=2: None, False),
        (lambda a, *, b=1, c=2: None, False),
        (lambda a, b=5, *, c=2: None, False),
        (lambda a, b, *, c=2: None, False),
        (lambda a, b=1, *, c=2, required: None, False),
    ],
)
def test_signature_check_allows_only_additions(new, compatible):
    old = _snapshot.describe_callable(lambda a, b=1, *, c=2: None)
    assert (not list(breaks(old, _snapshot.describe_callable(new)))) == compatible
