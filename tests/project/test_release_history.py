"""The tests of rolling upgrades have the code of every release, or CI fails."""

import pytest

from tests._releases import RELEASES, extract_release, write_release


@pytest.mark.consistency
@pytest.mark.parametrize("commit", RELEASES)
def test_every_release_is_in_the_history(commit, tmp_path):
    write_release(commit, tmp_path)
    assert (tmp_path / "actors" / "__init__.py").is_file()


@pytest.mark.parametrize(("ci", "outcome"), [("", pytest.skip.Exception), ("true", pytest.fail.Exception)])
def test_a_missing_release_is_skipped_except_in_ci(ci, outcome, tmp_path, monkeypatch):
    monkeypatch.setenv("CI", ci)
    # Both are caught, because an unexpected skip would skip this test too.
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match=r"0000000.*--unshallow") as caught:
        extract_release("0000000", tmp_path)
    assert caught.type is outcome
