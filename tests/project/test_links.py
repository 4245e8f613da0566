"""Links between the repository's pages lead to a file and a heading that exist, also outside the manual."""

import re
from collections import Counter
from functools import cache

import pytest

from tests.project.tutorial_runner import PAGES
from tools.conformance import ROOT

pytestmark = pytest.mark.consistency

OTHER_PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("examples/**/*.md"), *ROOT.glob("[a-z]*/README.md")])
SOURCES = ("_tenure", "actors", "benchmarks", "examples", "leases", "lifecycle", "tools", "transport")


def prose_of(page):
    return re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)


@cache
def anchors_of(page):
    """Return the anchors that GitHub and MyST give to the page's headings. A repeated heading gets a number."""
    headings = re.findall(r"^#+ (.*)", prose_of(page), re.MULTILINE)
    titles = [re.sub(r"\]\([^)]*\)", "", heading).lower() for heading in headings]
    counts = Counter(re.sub(r"[^\w\- ]", "", title).replace(" ", "-") for title in titles)
    return {f"{name}-{number}" if number else name for name, count in counts.items() for number in range(count)}


def is_dead(page, link):
    path, _, anchor = link.partition("#")
    target = (page.parent / path).resolve() if path else page
    if not target.exists():
        return True
    return bool(anchor) and target.suffix == ".md" and anchor not in anchors_of(target)


@pytest.mark.parametrize("page", sorted({*PAGES, *OTHER_PAGES}), ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_to_a_file_and_a_heading(page) -> None:
    without_code = re.sub(r"`[^`\n]*`", "code", prose_of(page))
    links = [link for link in re.findall(r"\]\(([^)\s]+)\)", without_code) if "://" not in link]
    assert [link for link in links if is_dead(page, link)] == []


def test_pages_that_the_source_names_exist() -> None:
    source = "\n".join(path.read_text() for folder in SOURCES for path in (ROOT / folder).rglob("*.py"))
    named = set(re.findall(r"\bdocs/[\w/.-]+\.md(?:#[\w-]+)?", source))
    assert named
    assert [link for link in named if is_dead(ROOT / "README.md", link)] == []
