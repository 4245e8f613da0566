"""The intended differences of `tests/actors/app/routes` agree with the manual, and each is asserted."""

import inspect
import re

import pytest

from actors.app import JobTester
from tests._subprocess import ROOT
from tests.actors.app.routes import _differences

pytestmark = pytest.mark.consistency

SITUATIONS = {name: value for name, value in vars(_differences).items() if isinstance(value, _differences.Situation)}

SECTIONS = {
    "entity": ("concepts/entities.md", "Enqueue a job in a turn"),
    **dict.fromkeys(["connection", "sqlite", "embedded"], ("howto/enqueue-in-a-transaction.md", "Limits")),
    "testing": ("howto/test-jobs-and-entities.md", "Differences"),
}


def passages_about(word):
    """Return the paragraphs and list items of the manual's section on a caller or store, each as one line.

    The section on tests refers to the docstring of `JobTester` for the rare differences.
    """
    page, heading = SECTIONS[word]
    text = (ROOT / "docs" / page).read_text().partition(f"## {heading}\n")[2].partition("\n##")[0]
    if "`JobTester`" in text:
        text += "\n\n" + inspect.getdoc(JobTester)
    return [" ".join(passage.split()) for passage in re.split(r"\n\n|\n\* ", text)]


def is_described(situation, word, result):
    error = f"`{result.error.__name__}`" if isinstance(result, _differences.Raises) else ""
    return any(situation.phrase in passage and error in passage for passage in passages_about(word))


def test_the_manual_lists_the_same_differences():
    missing = [
        (name, word)
        for name, situation in SITUATIONS.items()
        for word, result in situation.differences.items()
        if not is_described(situation, word, result)
    ]
    assert missing == []


def test_a_rule_asserts_each_difference():
    rules = "".join(path.read_text() for path in ROOT.glob("tests/actors/app/routes/test_*.py"))
    assert [name for name in SITUATIONS if f"expected({name})" not in rules and f"expecting({name})" not in rules] == []
