"""Generate build/conformance.md, which maps each conformance requirement to its tests.

A test declares each row that it covers with `@pytest.mark.row("suite:ID")`. `python -m tools.conformance` checks those
marks and writes the page, and `--check` only checks them. The requirements and deliberate differences are in
conformance.toml.
"""

import argparse
import contextlib
import io
import re
import sys
import tomllib
from collections import defaultdict
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "build" / "conformance.md"

REQUIREMENTS = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))
SUITES: dict[str, dict[str, str]] = {name: suite["rows"] for name, suite in REQUIREMENTS.items()}
# In these suites, every row must have a test that is not skipped.
COMPLETE: frozenset[str] = frozenset({"runtime"})

Found = list[tuple[str, str, str]]  # suite, row, test
Page = dict[str, dict[str, list[str]]]  # suite, row: tests


class MalformedRow(Exception):
    """The arguments of a row mark are not one string of the form "suite:ID"."""


class NotConformant(Exception):
    """The row marks are invalid or incomplete. The message lists one problem per line."""


def row_of(mark: pytest.Mark) -> tuple[str, str]:
    """Parse a mark into a suite and row id, without checking that the row exists."""
    if len(mark.args) == 1 and not mark.kwargs:
        suite, _, row = str(mark.args[0]).partition(":")
        if suite in SUITES and re.fullmatch(r"[A-Z][0-9]*", row):
            return suite, row
    given = ", ".join([*map(repr, mark.args), *(f"{name}={value!r}" for name, value in mark.kwargs.items())])
    raise MalformedRow(f'row({given}) is malformed: write row("suite:ID"), where suite is one of {", ".join(SUITES)}')


def rows_of(item: pytest.Item) -> list[tuple[str, str]]:
    """Return the suite and row id of each of a test's row marks."""
    return [row_of(mark) for mark in item.iter_markers("row")]


def is_skipped(item: pytest.Item) -> bool:
    """Return whether a `skip` or `skipif` mark disables the test."""
    if item.get_closest_marker("skip") is not None:
        return True
    return any(bool(mark.kwargs.get("condition", mark.args and mark.args[0])) for mark in item.iter_markers("skipif"))


class _Collector:
    def __init__(self) -> None:
        self.found: Found = []
        self.skipped: list[str] = []

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        for item in session.items:
            test = item.nodeid.partition("[")[0]
            rows = rows_of(item)
            self.found += [(*row, test) for row in rows]
            if rows and is_skipped(item):
                self.skipped += [f"{item.nodeid}: proves {suite}:{row} and is skipped" for suite, row in rows]


def collect() -> Found:
    """Collect all row marks without running tests. Raises `NotConformant` if a marked test is skipped."""
    collector = _Collector()
    output = io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
        status = pytest.main(["--collect-only", "-qq", "-p", "no:cacheprovider", str(ROOT / "tests")], [collector])
    if status not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
        raise NotConformant(f"the tests cannot be collected:\n{output.getvalue()}")
    if collector.skipped:
        raise NotConformant("\n".join(collector.skipped))
    return collector.found


def arrange(found: Found) -> Page:
    """Group the tests by suite and row. Raises `NotConformant` for an unknown or uncovered row."""
    tests: dict[tuple[str, str], set[str]] = defaultdict(set)
    for suite, row, test in found:
        tests[suite, row].add(test)
    known = {(suite, row) for suite, rows in SUITES.items() for row in rows}
    errors = [
        f"{test}: there is no row {suite}:{row}"
        for suite, row in sorted(tests.keys() - known)
        for test in sorted(tests[suite, row])
    ]
    errors += [
        f"{suite}:{row} has no test"
        for suite in SUITES
        if suite in COMPLETE
        for row in SUITES[suite]
        if (suite, row) not in tests
    ]
    if errors:
        raise NotConformant("\n".join(errors))
    return {
        suite: {row: sorted(tests[suite, row]) for row in rows if (suite, row) in tests}
        for suite, rows in SUITES.items()
    }


def render(page: Page) -> str:
    """Render the page as Markdown."""
    lines = [
        "# Conformance",
        "",
        "Each row states a requirement and lists its tests. Where Tenure deliberately differs, the row gives the",
        "reason, and its tests check Tenure's behavior. `make check` generates this page from `tools/conformance.toml`",
        "and the tests' `row` marks.",
    ]
    for suite, rows in page.items():
        differences, notes = (REQUIREMENTS[suite].get(table, {}) for table in ("differences", "notes"))
        lines += ["", f"## {suite}", "", REQUIREMENTS[suite]["summary"]]
        lines += ["", f"{len(rows)} of {len(SUITES[suite])} rows have tests."]
        if differences:
            lines.append(f"Tenure deliberately differs in {len(differences)} rows: {', '.join(differences)}.")
        lines += ["", "| Row | Requirement | Tests |", "|---|---|---|"]
        for row, requirement in SUITES[suite].items():
            parts = [requirement]
            if row in differences:
                parts.append(f"**Deliberate difference:** {differences[row]}")
            if row in notes:
                parts.append(notes[row])
            tests = "<br>".join(f"`{test}`" for test in rows.get(row, ())) or "None"
            lines.append(f"| {row} | {'<br>'.join(parts)} | {tests} |")
    return "\n".join(lines) + "\n"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.conformance", description="Write the conformance page.")
    parser.add_argument("--check", action="store_true", help="check the row marks, and write nothing")
    options = parser.parse_args()
    try:
        text = render(arrange(collect()))
    except NotConformant as error:
        print(error, file=sys.stderr)
        return 1
    if not options.check:
        PAGE.parent.mkdir(parents=True, exist_ok=True)
        PAGE.write_text(text, encoding="utf-8")
        print(f"Wrote {PAGE.relative_to(ROOT)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
