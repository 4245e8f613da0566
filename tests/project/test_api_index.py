"""API.md matches the docstrings, and the reference pages lead to it."""

import re

import pytest

from tools.api_index import PAGE, ROOT, page, public_modules

pytestmark = pytest.mark.consistency


def test_api_index_is_up_to_date() -> None:
    is_current = PAGE.read_text(encoding="utf-8") == page()  # pytest's diff of two long texts is slow
    assert is_current, "API.md is out of date. Run `python -m tools.api_index`."


def test_every_name_has_a_summary_and_links_to_its_definition() -> None:
    rows = re.findall(r"^\| \[`(\w+)`\]\((.*?)\) \| (.*) \|$", page(), re.MULTILINE)
    assert [name for name, _, summary in rows if not summary] == []
    files = {name: ROOT / path for name, path, _ in rows}
    for name, definition in {"App": "class App", "open_system": "def open_system", "NO_LEASE": "\nNO_LEASE"}.items():
        assert definition in files[name].read_text(encoding="utf-8")


def test_each_reference_page_links_to_its_section() -> None:
    anchors = {name.replace(".", "") for name in public_modules()}
    for path in (ROOT / "docs/reference").rglob("*.md"):
        linked = set(re.findall(r"API\.md#(\w+)", path.read_text(encoding="utf-8")))
        assert linked <= anchors, path
        if path.stem in public_modules():
            assert path.stem.replace(".", "") in linked, path
