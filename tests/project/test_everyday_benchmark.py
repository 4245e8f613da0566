"""Both sides of each everyday use do their work. No speed is asserted."""

import json

import pytest

from benchmarks._common._harness import CaseFailed
from benchmarks.everyday import _starts
from benchmarks.everyday.__main__ import USES, main
from benchmarks.everyday._use import expect


@pytest.mark.parametrize(
    "use",
    [pytest.param(use, id=name, marks=[pytest.mark.system] * (use in _starts.USES)) for name, use in USES.items()],
)
def test_both_sides_get_the_right_result_and_are_timed(use):
    size = min(use.size, 3)
    samples = [case.run(size) for case in use.cases()]
    assert [(sample.n, sample.wall > 0) for sample in samples] == [(size, True)] * 2


def test_a_wrong_result_fails_the_case():
    with pytest.raises(CaseFailed, match="the result is 1, but it must be 2"):
        expect(1, 2)


def test_the_command_measures_only_the_selected_uses(tmp_path):
    target = tmp_path / "everyday.json"
    assert main(["--only", "ask_def", "--rounds", "1", "--scale", "0.01", "--json", str(target)]) == 0
    results = json.loads(target.read_text())
    assert results["ask_def"] > 0
    assert results["cpu"].keys() == {"tenure.ask_def", "plain.ask_def"}
