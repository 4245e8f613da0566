"""Every block of code in the README runs."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Iterator

import pytest

from tests.examples.programs import python, run
from tools.conformance import ROOT

README = (ROOT / "README.md").read_text()
BLOCKS = re.findall(r"^```(\w*)\n(.*?)^```$", README, re.MULTILINE | re.DOTALL)
COMMANDS = [line for language, block in BLOCKS if language == "sh" for line in block.splitlines() if "make" in line]
JOB_ID = re.compile(r"\b[0-9a-f]{24}\b")


def programs() -> Iterator[tuple[str, str]]:
    """Yield each run of Python blocks as one program, with the `text` block after it as its output."""
    program = ""
    for language, block in BLOCKS:
        if language == "python":
            program += block
        elif language == "text":
            yield program, block
            program = ""
    assert program == "", "a block of Python that is followed by no output"


def test_every_block_is_of_a_known_kind() -> None:
    assert {language for language, _ in BLOCKS} == {"python", "text", "sh"}


@pytest.mark.parametrize(("program", "output"), list(programs()), ids=["hello", "mail"])
def test_readme_program_prints_the_documented_output(program, output, tmp_path) -> None:
    file = tmp_path / "program.py"
    file.write_text(program)
    status, shown, errors = python(file, folder=tmp_path)
    assert (status, JOB_ID.sub("ID", shown)) == (0, JOB_ID.sub("ID", output))
    assert errors == ""


def test_readme_actor_fits_in_ten_lines() -> None:
    hello = next(block for language, block in BLOCKS if language == "python")
    assert len([line for line in hello.splitlines() if line]) == 10


@pytest.mark.skipif(shutil.which("make") is None, reason="there is no make")
@pytest.mark.parametrize("line", COMMANDS)
def test_readme_make_target_exists(line: str) -> None:
    program, *arguments = shlex.split(line, comments=True)
    assert program == "make"
    status, errors = run(program, "--dry-run", *arguments)[::2]
    assert status == 0, errors


def test_readme_links_resolve() -> None:
    pages = {page for page in re.findall(r"\]\(([^)#]+)\)", README) if "://" not in page}
    assert {page for page in pages if not (ROOT / page).exists()} == set()
