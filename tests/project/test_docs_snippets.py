"""Run the Python blocks in the manual, and check that some test runs each other block.

`test_tutorial.py` runs the commands, and the files that they use.
"""

import importlib.util
import re
from functools import cache
from pathlib import Path

import pytest

from tests._scale import sample
from tests.examples.programs import example, tube_server
from tests.project._inventory import cli_flags
from tests.project.tutorial_runner import BLOCK, DATABASE_URL, FILE, MARKER, PAGES, TASKS, TUTORIAL
from tools.conformance import ROOT

OUTPUT = re.compile(r"\n\n```text\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def name_of(page):
    return f"{page.parent.name}-{page.stem}"


def is_replayed(page, block):
    """Return whether `test_tutorial.py` runs the block, as a command or as a file."""
    return block["language"] == "console" or (page in TUTORIAL + TASKS and FILE.search(block["before"] or ""))


def programs(page):
    """Yield the page's standalone programs with their output, which is a `text` block directly after the program."""
    text = page.read_text()
    for block in BLOCK.finditer(text):
        if block["language"] == "python" and not is_replayed(page, block) and not MARKER.match(block["before"] or ""):
            output = OUTPUT.match(text, block.end())
            yield block["text"], output and output[1]


PROGRAMS = [
    pytest.param(program, output, id=f"{name_of(page)}-{number}")
    for page in PAGES
    for number, (program, output) in enumerate(programs(page), 1)
]


def test_snippets_are_collected() -> None:
    assert {"concepts-actors-1", "concepts-lifecycle-1", "concepts-testing-1"} <= {program.id for program in PROGRAMS}


@pytest.mark.parametrize(("program", "output"), sample(PROGRAMS, 20))
def test_snippet_runs(program, output, tmp_path, request) -> None:
    program = DATABASE_URL.sub(lambda _: request.getfixturevalue("postgres_url"), program)
    file = tmp_path / "program.py"
    file.write_text(program)
    if "11300" in program:  # use a private tube server, because the default port may be taken
        with tube_server() as port:
            file.write_text(program.replace("11300", str(port)))
            status, shown, errors = example(file, folder=tmp_path)
    else:
        status, shown, errors = example(file, folder=tmp_path)
    assert status == 0, errors
    assert shown == output or not output


@cache
def sources_of_tests():
    return "\n".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))


def is_used(page, name):
    """Return whether a command or another file, on this page or in the tutorial, refers to the file `name`."""
    blocks = [
        block for each in (TUTORIAL if page in TUTORIAL else [page]) for block in BLOCK.finditer(each.read_text())
    ]
    stem = Path(Path(name).parts[0]).stem  # a framework may load the modules of a package by convention
    used = re.compile(r"\bpytest\b" if stem.startswith("test_") or stem in ("conftest", "pytest") else rf"\b{stem}\b")
    return any(used.search(block["text"]) for block in blocks if name not in (block["before"] or ""))


@pytest.mark.consistency
@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_every_block_is_run_by_a_test(page) -> None:
    text, unused = page.read_text(), []
    blocks = list(BLOCK.finditer(text))
    for block in blocks:
        before = block["before"] or ""
        if marker := MARKER.fullmatch(before):
            is_run = f"def {marker[1]}(" in sources_of_tests() and f'marked_blocks("{marker[1]}")' in sources_of_tests()
        elif block["language"] != "console" and is_replayed(page, block):
            is_run = is_used(page, FILE.search(before)[1])
        else:
            is_run = block["language"] in ("console", "python", "text")
        if not is_run:
            unused.append(block["text"])
    assert unused == []
    # A block that is indented or has no language would escape these checks.
    assert len(re.findall(r"^\s*```", text, re.MULTILINE)) == 2 * (len(blocks) + text.count("```{"))


@pytest.fixture(scope="module")
def flags():
    return cli_flags()


@pytest.mark.consistency
@pytest.mark.parametrize("page", [*PAGES, *ROOT.glob("*.md")], ids=name_of)
def test_commands_in_prose_exist(page, flags) -> None:
    prose = re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
    modules = re.findall(r"`python -m ((?:actors|benchmarks|examples|tests|tools)\.[a-z_.]+)[ `]", prose)
    assert [module for module in modules if not importlib.util.find_spec(module)] == []
    targets = re.search(r"^\.PHONY:(.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)[1].split()
    assert [target for target in re.findall(r"`make ([a-z-]+)", prose) if target not in targets] == []
    for line in re.findall(r"`(tenure [a-z][^`]*)`", prose):
        words = line.split()
        known = [" ".join(words[:count]) for count in (2, 3) if " ".join(words[:count]) in flags]
        assert known, line
        assert set(re.findall(r" (--[a-z][\w-]*)", line)) <= {flag for name in known for flag in flags[name]}, line
