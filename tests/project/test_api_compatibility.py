"""Every interface of every release still exists. Additions are allowed. `_snapshot.py` records the fixtures."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from . import _snapshot

pytestmark = pytest.mark.consistency

RELEASES = sorted(Path(__file__).with_name("released").glob("*.json"))

# These members never existed. The snapshot also records attributes that a constructor sets on other objects.
FALSE_MEMBERS = ("actors.Inbox.outer", "actors.testing.PowerCut.tell")


@pytest.fixture(params=RELEASES, ids=lambda path: path.stem)
def released(request):
    return json.loads(request.param.read_text())


def signature_breaks(old, new):
    """Yield each reason why a call that was valid for the `old` parameters fails or changes meaning with `new`."""
    unmatched = list(new)
    for position, (name, kind, default) in enumerate(old):
        if kind.startswith("var_"):
            candidates = [p for p in new if p[1] == kind and (kind == "var_keyword" or new.index(p) == position)]
        else:
            candidates = [
                p
                for p in (new if kind == "keyword_only" else new[position : position + 1])
                if p[1] in (kind, "positional_or_keyword") and (p[0] == name or kind == "positional_only")
            ]
        if not candidates:
            yield f"parameter {name} was removed, renamed or moved"
            continue
        unmatched.remove(candidates[0])
        if default is not None and candidates[0][2] != default:
            yield f"the default of {name} changed from {default} to {candidates[0][2]}"
    for name, kind, default in unmatched:
        if default is None and not kind.startswith("var_"):
            yield f"new parameter {name} is required"


def breaks(old, new):
    if new is None:
        yield "was removed"
        return
    for key in ("bases", "values"):
        if lost := set(old.get(key, ())) - set(new.get(key, ())):
            yield f"lost the {key} {sorted(lost)}"
    if "parameters" in old:
        if old["async"] != new.get("async"):
            yield "changed between synchronous, asynchronous and not callable"
        yield from signature_breaks(old["parameters"], new.get("parameters", []))


def missing(old, new):
    return [f"{key}: {value}" for key, values in old.items() for value in values if value not in new.get(key, ())]


def test_released_names_members_and_signatures_are_kept(released):
    current = _snapshot.api()
    for name in FALSE_MEMBERS:
        released["api"].pop(name, None)
    problems = [f"{name}: {why}" for name, old in released["api"].items() for why in breaks(old, current.get(name))]
    assert not problems, "\n".join(problems)


def test_released_commands_and_flags_are_kept(released):
    assert missing(released["cli"], _snapshot.cli_flags()) == []


async def test_released_routes_are_kept(released):
    assert await _snapshot.route_statuses(released["routes"]) == released["routes"]


def test_released_metric_names_types_and_labels_are_kept(released):
    current = _snapshot.metrics()
    assert released["metrics"].keys() - current.keys() == set()
    for name, old in released["metrics"].items():
        assert current[name]["type"] == old["type"], name
        assert current[name]["labels"].keys() >= old["labels"].keys(), name
        assert missing(old["labels"], current[name]["labels"]) == [], name


def test_released_actor_and_logger_names_are_kept(released):
    # Tube connections are not actors, so there is nothing to label. `tenure_tubes_connections` counts them.
    assert set(missing(released["names"], _snapshot.displayed_names())) <= {"actor classes: Session"}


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
