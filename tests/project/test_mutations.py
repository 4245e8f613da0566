"""The mutation table matches the source and the tests, and its runner counts only real failures as kills."""

import re

import pytest

from tools.mutations import ROOT, Mutation, check, load


@pytest.mark.consistency
def test_every_mutation_applies_and_names_an_existing_test():
    problems = []
    for each in load():
        count = (ROOT / each.file).read_text(encoding="utf-8").count(each.old)
        if count != 1:
            problems.append(f"{each.name}: `old` occurs {count} times in {each.file}")
        if bool(each.test) == bool(each.equivalent):
            problems.append(f"{each.name}: set either `test` or `equivalent`")
        elif each.test:
            path, _, name = each.test.partition("[")[0].partition("::")
            source = (ROOT / path).read_text(encoding="utf-8") if (ROOT / path).is_file() else ""
            if not re.search(rf"\bdef {re.escape(name)}\(", source):
                problems.append(f"{each.name}: there is no test {each.test}")
    assert problems == [], "update tools/mutations.toml"


@pytest.mark.system
@pytest.mark.parametrize(
    ("new", "test", "expected"),
    [
        ("= 2", "test_value", "failed"),
        ("= +1", "test_value", "passed"),
        ("= (", "test_value", "error"),
        ("= 2", "test_missing", "error"),
        ("= 2", "test_fixture", "error"),
        ("= 2", "test_skipped", "error"),
    ],
)
def test_only_a_failing_test_kills_a_mutation(tmp_path, new, test, expected):
    (tmp_path / "subject.py").write_text("VALUE = 1\n")
    (tmp_path / "test_subject.py").write_text(
        "import pytest, subject\n"
        "def test_value(): assert subject.VALUE == 1\n"
        "def test_fixture(missing): pass\n"
        "def test_skipped(): pytest.skip()\n"
    )
    outcome, _ = check(tmp_path, Mutation("name", "subject.py", "= 1", new, f"test_subject.py::{test}"))
    assert outcome == expected
    assert (tmp_path / "subject.py").read_text() == "VALUE = 1\n"
