"""Every documented guarantee cites a distinct test that exists."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

from tools.conformance import ROOT

PAGES = sorted(
    [*ROOT.glob("docs/guarantees*.md"), *ROOT.glob("docs/_guarantees*.md"), ROOT / "docs/concepts/remoting.md"]
)
ENTRY = re.compile(r"^- (?P<sentence>.+?[.]) `(?P<test>test_\w+)`$", re.DOTALL)


def entries(page: Path) -> list[str]:
    """Return the page's list items, including continuation lines."""
    found: list[str] = []
    inside = False
    for line in page.read_text(encoding="utf-8").splitlines():
        if line.startswith("- "):
            found.append(line)
            inside = True
        elif inside and line.startswith("  ") and line.strip():
            found[-1] += f"\n{line.strip()}"
        else:
            inside = False
    return found


def names_of_tests() -> Counter[str]:
    """Count the test functions by name."""
    names: Counter[str] = Counter()
    for path in (ROOT / "tests").rglob("test_*.py"):
        names.update(re.findall(r"^ *(?:async )?def (test_\w+)\(", path.read_text(encoding="utf-8"), re.MULTILINE))
    return names


def test_every_guarantee_names_a_test_that_exists() -> None:
    assert PAGES
    named: Counter[str] = Counter()
    for page in PAGES:
        for entry in entries(page):
            match = ENTRY.match(entry)
            assert match, f"{page.name}: expected a statement followed by a test name in backticks, got {entry!r}"
            named[match["test"]] += 1
    assert [name for name, count in named.items() if count > 1] == []
    there = names_of_tests()
    assert {name: there[name] for name in named if there[name] != 1} == {}
