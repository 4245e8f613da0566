"""Every block of code in the README runs."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from pathlib import Path

import pytest

from tests._ports import free_port
from tests.examples.programs import example, run
from tests.project.tutorial_runner import PORTS, File, follow, steps
from tools.conformance import ROOT

README = (ROOT / "README.md").read_text()
BLOCKS = re.findall(r"^```(\w*)\n(.*?)^```$", README, re.MULTILINE | re.DOTALL)
INSTALLATION, HELLO, HELLO_OUTPUT = (block for _, block in BLOCKS[:3])
COMMANDS = [line for language, block in BLOCKS if language == "sh" for line in block.splitlines() if "make" in line]


@pytest.mark.consistency
def test_every_block_is_of_a_kind_that_a_test_runs() -> None:
    languages = [language for language, _ in BLOCKS]
    files = [step for step in steps(ROOT / "README.md") if isinstance(step, File)]
    # The second `text` block, after the second file, is the drawing.
    expected = ["sh", "python", "text", "python", "python", "text", *["python"] * (len(files) - 2)]
    assert [each for each in languages if each != "console"] == expected


def test_drawing_shows_the_same_tree_as_that_of_the_examples() -> None:
    def tree(text: str) -> list[str]:
        drawing = re.search(r"^\[shop\]\n.*?^```", text, re.MULTILINE | re.DOTALL)[0]
        return [line[:21].rstrip() if line.startswith(("├", "└")) else line for line in drawing.splitlines()]

    assert tree(README) == tree((ROOT / "examples/README.md").read_text())


def test_first_program_prints_the_documented_output(tmp_path) -> None:
    (file := tmp_path / "program.py").write_text(HELLO)
    assert example(file, folder=tmp_path) == (0, HELLO_OUTPUT, "")


def follow_with_free_ports(page, folder, programs, **options):
    (folder / "examples").symlink_to(ROOT / "examples")  # the reader works in the checkout
    follow(page, folder, {port: str(free_port()) for port in PORTS}, programs, **options)


@pytest.mark.system
def test_examples_print_the_documented_output(tmp_path) -> None:
    follow_with_free_ports(ROOT / "README.md", tmp_path, Path(sys.executable).parent)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.skipif(not os.environ.get("CI"), reason="downloads packages; set CI=true to run it")
def test_install_command_is_enough_for_the_examples(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("PIP_COMPILE", "false")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    commands = INSTALLATION.replace("'.[", "'path/to/tenure[").splitlines()
    install = "".join(f"$ {line}\n" for line in commands if line not in COMMANDS)
    (page := tmp_path / "page.md").write_text(f"```console\n{install}```\n\n{README}")
    follow_with_free_ports(page, tmp_path, tmp_path / "venv/bin", installer="pip install")


def test_readme_actor_fits_in_ten_lines() -> None:
    assert len([line for line in HELLO.splitlines() if line]) == 10


@pytest.mark.skipif(shutil.which("make") is None, reason="there is no make")
@pytest.mark.parametrize("line", COMMANDS)
def test_readme_make_target_exists(line: str) -> None:
    program, *arguments = shlex.split(line, comments=True)
    assert program == "make"
    status, errors = run(program, "--dry-run", *arguments)[::2]
    assert status == 0, errors


@pytest.mark.consistency
def test_readme_links_resolve() -> None:
    pages = {page for page in re.findall(r"\]\(([^)#]+)\)", README) if "://" not in page}
    assert {page for page in pages if not (ROOT / page).exists()} == set()
