"""The intended differences of `tests/actors/app/routes` agree with the manual, and each is asserted."""

from __future__ import annotations

import pytest

from tests._subprocess import ROOT
from tests.actors.app.routes import _differences

pytestmark = pytest.mark.consistency

SITUATIONS = {name: value for name, value in vars(_differences).items() if isinstance(value, _differences.Situation)}

IN_THE_MANUAL = {
    "entity": "An entity",
    "connection": "With `connection=`",
    "sqlite": "SQLite",
    "embedded": "`embedded:`",
    "testing": "`app.testing()`",
}


def test_the_manual_lists_the_same_differences():
    """In the manual, advice can follow the first sentence of a result."""
    section = (ROOT / "docs/jobs/callers.md").read_text().partition("## Differences")[2]
    _, *rows = (line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| "))
    assert [(*cells, f"{result} ".partition(". ")[0]) for *cells, result in rows] == [
        (situation.text, situation.usual, IN_THE_MANUAL[word], str(result))
        for situation in SITUATIONS.values()
        for word, result in situation.differences.items()
    ]


def test_a_rule_asserts_each_difference():
    rules = "".join(path.read_text() for path in ROOT.glob("tests/actors/app/routes/test_*.py"))
    assert [name for name in SITUATIONS if f"expected({name})" not in rules and f"expecting({name})" not in rules] == []
